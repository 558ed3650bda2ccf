# loaded: torch torch._dynamo lightning torchmetrics timm einops.layers.torch
# loaded: stable_baselines3 torch.utils.tensorboard
# runs: nightly
import torch
from torch import nn
torch.manual_seed(0)
def total(module):
    return sum(each.double().sum().item() for each in module.state_dict().values())

# case: Lightning trainer that continues
# classes: lightning.Trainer lightning.LightningModule lightning.LightningDataModule
# classes: lightning.pytorch.callbacks.ModelCheckpoint lightning.pytorch.loggers.CSVLogger
import lightning as L
class Model(L.LightningModule):
    def __init__(self, rate):
        super().__init__()
        self.save_hyperparameters()
        self.layer = nn.Linear(2, 1)
    def training_step(self, batch, at):
        loss = self.layer(batch).square().mean()
        self.log('loss', loss)
        return loss
    def configure_optimizers(self):
        return torch.optim.Adam(self.parameters(), self.hparams.rate)
class Data(L.LightningDataModule):
    def train_dataloader(self):
        return torch.utils.data.DataLoader(torch.arange(8.0).view(4, 2), 2, shuffle=True)
model, data = Model(0.1), Data()
best, logger = L.pytorch.callbacks.ModelCheckpoint('best', monitor='loss'), L.pytorch.loggers.CSVLogger('logs')
trainer = L.Trainer(max_epochs=1, callbacks=[best], logger=logger, enable_progress_bar=False, enable_model_summary=False)
# %%
trainer.fit(model, data)
# %%
trainer.fit_loop.max_epochs = 2
trainer.fit(model, data)
print(total(model), trainer.global_step, best.best_model_score, logger.version)

# case: Lightning under its former name
# classes: pytorch_lightning.Trainer pytorch_lightning.LightningModule
import pytorch_lightning as pl
class Model(pl.LightningModule):
    def __init__(self):
        super().__init__()
        self.layer = nn.Linear(2, 1)
    def training_step(self, batch, at):
        return self.layer(batch).square().mean()
    def configure_optimizers(self):
        return torch.optim.Adam(self.parameters(), 0.1)
pl.seed_everything(3, verbose=False)
model, loader = Model(), torch.utils.data.DataLoader(torch.arange(8.0).view(4, 2), 2, shuffle=True)
trainer = pl.Trainer(max_epochs=1, enable_progress_bar=False, enable_model_summary=False)
# %%
trainer.fit(model, loader)
# %%
trainer.fit_loop.max_epochs = 2
trainer.fit(model, loader)
print(total(model), trainer.global_step)

# case: metrics that accumulate
# classes: torchmetrics.classification.MulticlassAccuracy torchmetrics.classification.BinaryAUROC
# classes: torchmetrics.MeanMetric torchmetrics.MetricCollection
import torchmetrics
accuracy, area = torchmetrics.Accuracy('multiclass', num_classes=3), torchmetrics.AUROC('binary')
mean = torchmetrics.MeanMetric()
both = torchmetrics.MetricCollection([torchmetrics.Precision('binary'), torchmetrics.Recall('binary')])
def update():
    accuracy.update(torch.randn(6, 3), torch.randint(3, (6,))), mean.update(torch.rand(2))
    area.update(torch.rand(6), torch.randint(2, (6,))), both.update(torch.rand(6), torch.randint(2, (6,)))
update()
# %%
update()
# %%
update()
print(accuracy.compute(), area.compute(), mean.compute(), both.compute())

# case: timm model with a moving average
# classes: timm.models.VisionTransformer timm.utils.ModelEmaV3 timm.data.Mixup
# classes: timm.scheduler.CosineLRScheduler
import timm, timm.optim, timm.scheduler, timm.utils
model = timm.models.VisionTransformer(8, 4, num_classes=2, embed_dim=8, depth=1, num_heads=2, drop_path_rate=0.1)
average, mix = timm.utils.ModelEmaV3(model, 0.5), timm.data.Mixup(num_classes=2)
optimizer = timm.optim.create_optimizer_v2(model, 'adamw', 0.1)
schedule = timm.scheduler.CosineLRScheduler(optimizer, 5)
import numpy as np
np.random.seed(0)
def step(at):
    images, labels = mix(torch.randn(2, 3, 8, 8), torch.tensor([0, 1]))
    nn.functional.cross_entropy(model(images), labels).backward()
    optimizer.step(), average.update(model), schedule.step(at)
# %%
step(1)
# %%
step(2)
print(total(model), total(average))

# case: einops layers
# classes: einops.layers.torch.Rearrange einops.layers.torch.Reduce einops.layers.torch.EinMix
from einops.layers.torch import EinMix, Rearrange, Reduce
split, pool = Rearrange('b (t c) -> b t c', c=2), Reduce('b t d -> b d', 'max')
mix = EinMix('b t c -> b t d', 'c d', c=2, d=3)
# %%
pool(mix(split(torch.ones(1, 4)))).sum().backward()
# %%
print(pool(mix(split(torch.randn(1, 6)))).tolist(), mix.weight.grad)

# case: agents that continue to learn
# classes: stable_baselines3.PPO stable_baselines3.DQN stable_baselines3.common.buffers.ReplayBuffer
# classes: stable_baselines3.common.vec_env.VecNormalize
import stable_baselines3 as sb3
from stable_baselines3.common import env_util, vec_env
env, small = vec_env.VecNormalize(env_util.make_vec_env('CartPole-v1', seed=0)), {'net_arch': [4]}
ppo = sb3.PPO('MlpPolicy', env, n_steps=8, batch_size=8, n_epochs=1, seed=0, policy_kwargs=small)
dqn = sb3.DQN('MlpPolicy', 'CartPole-v1', buffer_size=50, learning_starts=4, seed=0, policy_kwargs=small)
replay = dqn.replay_buffer
# %%
ppo.learn(8), dqn.learn(8);
# %%
ppo.learn(8, reset_num_timesteps=False), dqn.learn(8, reset_num_timesteps=False)
print(total(ppo.policy), total(dqn.policy), replay.pos, env.obs_rms.mean)

# case: TensorBoard events
# classes: torch.utils.tensorboard.SummaryWriter
# libraries: tensorboard
from torch.utils.tensorboard import SummaryWriter
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator
writer = SummaryWriter('runs')
writer.add_scalar('loss', 3, 0), writer.flush();
# %%
writer.add_scalar('loss', 2, 1), writer.flush();
# %%
writer.add_scalar('loss', 1, 2), writer.close()
print(sorted((each.step, each.value) for each in EventAccumulator('runs').Reload().Scalars('loss')))
