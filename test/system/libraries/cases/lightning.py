# The steps of Lightning's first tutorials, with the defaults of its trainer. The default logger
# writes CSV in the part `libraries`, and TensorBoard's files in `all-libraries`.
# loaded: torch torch._dynamo lightning pytorch_lightning
import contextlib, io, pathlib, torch, torchmetrics
from torch import nn
from torch.utils.data import DataLoader, TensorDataset, random_split
torch.manual_seed(0)
points = TensorDataset(torch.rand(24, 4), torch.arange(24) % 2)
def total(module):
    return sum(each.double().sum().item() for each in module.state_dict().values())
def without_bars():
    return contextlib.redirect_stdout(io.StringIO())
def autoencoder(L):
    class Autoencoder(L.LightningModule):
        def __init__(self, encoder, decoder):
            super().__init__()
            self.encoder, self.decoder = encoder, decoder
        def training_step(self, batch, at):
            loss = nn.functional.mse_loss(self.decoder(self.encoder(batch[0])), batch[0])
            self.log('train_loss', loss)
            return loss
        def configure_optimizers(self):
            return torch.optim.Adam(self.parameters(), 0.01)
    return Autoencoder
def classifier(L):
    class Classifier(L.LightningModule):
        def __init__(self, width=3):
            super().__init__()
            self.save_hyperparameters()
            self.layers = nn.Sequential(nn.Linear(4, width), nn.Dropout(0.1), nn.Linear(width, 2))
            self.accuracy = torchmetrics.Accuracy('multiclass', num_classes=2)
        def setup(self, stage):
            self.parts = random_split(points, [16, 8])
        def train_dataloader(self):
            return DataLoader(self.parts[0], batch_size=4, shuffle=True)
        def val_dataloader(self):
            return DataLoader(self.parts[1], batch_size=4)
        test_dataloader = predict_dataloader = val_dataloader
        def training_step(self, batch, at):
            return nn.functional.cross_entropy(self.layers(batch[0]), batch[1])
        def validation_step(self, batch, at):
            self.accuracy.update(self.layers(batch[0]), batch[1])
            self.log('accuracy', self.accuracy, prog_bar=True)
            self.log('loss', self.training_step(batch, at), prog_bar=True)
        test_step = validation_step
        def predict_step(self, batch, at):
            return self.layers(batch[0]).sum()
        def configure_optimizers(self):
            return torch.optim.Adam(self.parameters(), 0.01)
    return Classifier()

# case: autoencoder that is loaded from its checkpoint
# classes: lightning.Trainer lightning.LightningModule
import lightning as L
encoder, decoder = nn.Linear(4, 2), nn.Linear(2, 4)
model, loader = autoencoder(L)(encoder, decoder), DataLoader(points)
trainer = L.Trainer(limit_train_batches=10, max_epochs=1)
# %%
with without_bars(): trainer.fit(model=model, train_dataloaders=loader)
# %%
checkpoint, = pathlib.Path('lightning_logs/version_0/checkpoints').iterdir()
model = type(model).load_from_checkpoint(checkpoint, encoder=encoder, decoder=decoder)
# %%
print(checkpoint.name, total(model), trainer.callback_metrics, type(trainer.logger).__name__)

# case: classifier under the former name
# classes: pytorch_lightning.Trainer pytorch_lightning.LightningModule
import pytorch_lightning as L
model, trainer = classifier(L), L.Trainer(max_epochs=1)
with without_bars(): trainer.fit(model)
# %%
with without_bars(): scores = trainer.test(ckpt_path='best'), trainer.validate(model), trainer.predict(model)
# %%
with without_bars(): trainer.fit(model)
# %%
trainer.fit_loop.max_epochs = 2
with without_bars(): trainer.fit(model)
print(scores, total(model), trainer.global_step, trainer.callback_metrics, trainer.logger.version)

# case: classifier beside widgets
# classes: lightning.Trainer lightning.LightningModule
# env: NBOS_TEST_WIDGETS=1
import lightning as L, rich
assert rich.get_console().is_jupyter
model, trainer = classifier(L), L.Trainer(max_epochs=1)
with without_bars(): trainer.fit(model)
# %%
with without_bars(): scores = trainer.test(ckpt_path='best'), trainer.validate(model), trainer.predict(model)
# %%
with without_bars(): trainer.fit(model)
# %%
trainer.fit_loop.max_epochs = 2
with without_bars(): trainer.fit(model)
print(scores, total(model), trainer.global_step, trainer.callback_metrics, trainer.logger.version)

# case: classifier with tqdm's widgets, the default without Rich
# classes: pytorch_lightning.Trainer pytorch_lightning.LightningModule
# env: NBOS_TEST_WIDGETS=1
import pytorch_lightning as L, tqdm.notebook
assert issubclass(L.callbacks.progress.tqdm_progress.Tqdm, tqdm.notebook.tqdm)
model, trainer = classifier(L), L.Trainer(max_epochs=1, callbacks=L.callbacks.TQDMProgressBar())
with without_bars(): trainer.fit(model)
# %%
with without_bars(): scores = trainer.test(ckpt_path='best'), trainer.validate(model), trainer.predict(model)
# %%
with without_bars(): trainer.fit(model)
# %%
trainer.fit_loop.max_epochs = 2
with without_bars(): trainer.fit(model)
print(scores, total(model), trainer.global_step, trainer.callback_metrics, trainer.logger.version)
