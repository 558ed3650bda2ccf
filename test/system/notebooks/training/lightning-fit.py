# loaded: torch._dynamo torch.utils.tensorboard transformers.models.gpt2.modeling_gpt2 lightning
# %%
import hashlib, logging, warnings
import lightning, torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset
warnings.simplefilter('ignore')
logging.disable(logging.INFO)
lightning.seed_everything(5, verbose=False);
# %%
class Regressor(lightning.LightningModule):
    def __init__(self, rate):
        super().__init__()
        self.save_hyperparameters()
        self.layers = nn.Sequential(nn.Linear(3, 8), nn.BatchNorm1d(8), nn.Dropout(0.1), nn.Linear(8, 1))
    def training_step(self, batch, at):
        loss = nn.functional.mse_loss(self.layers(batch[0]), batch[1])
        self.log('loss', loss)
        return loss
    def configure_optimizers(self):
        optimizer = torch.optim.Adam(self.parameters(), self.hparams.rate)
        return [optimizer], [torch.optim.lr_scheduler.StepLR(optimizer, 1, 0.5)]
def bits(model):
    weights = b''.join(each.numpy().tobytes() for each in model.state_dict().values())
    return hashlib.sha256(weights).hexdigest()[:20]
x = torch.randn(32, 3)
loader = DataLoader(TensorDataset(x, x.sum(1, keepdim=True)), 8, shuffle=True)
model = Regressor(0.05)
# %%
trainer = lightning.Trainer(max_epochs=2, deterministic=True, logger=False, enable_progress_bar=False,
                            enable_checkpointing=False, enable_model_summary=False)
trainer.fit(model, loader)
print(bits(model), trainer.callback_metrics)
# %%
print(model.trainer is trainer, model.current_epoch, trainer.global_step)
trainer.fit_loop.max_epochs = 4
trainer.fit(model, loader)
print(bits(model), trainer.callback_metrics, torch.are_deterministic_algorithms_enabled())
# %%
print(bits(model), trainer.global_step, trainer.optimizers[0].param_groups[0]['lr'])
