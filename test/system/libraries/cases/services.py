# runs: nightly

# case: an active run of Weights & Biases
# classes: lightning.pytorch.loggers.WandbLogger wandb.Run
# pins: active run
# loaded: wandb lightning
import lightning, torch, wandb
logger = lightning.pytorch.loggers.WandbLogger(project='trial', offline=True)
class Model(lightning.LightningModule):
    def __init__(self): super().__init__(); self.layer = torch.nn.Linear(1, 1)
    def training_step(self, batch): loss = self.layer(batch).sum(); self.log('loss', loss); return loss
    def configure_optimizers(self): return torch.optim.SGD(self.parameters(), 0.1)
# %%
print(wandb.run)
trainer, model = lightning.Trainer(logger=logger, max_epochs=1, enable_progress_bar=False, enable_model_summary=False), Model()
trainer.fit(model, torch.utils.data.DataLoader(torch.ones(4, 1)))
run, config = wandb.run, wandb.config
config.rate = 3
# %%
wandb.finish()
# %%
print(run.config is config, config.rate, trainer.global_step, logger.version == run.id)

# case: the service of W&B pins nothing after a run
# classes: wandb.Run wandb.Table wandb.Artifact
# loaded: wandb lightning
import wandb
with wandb.init(project='first') as run:
    table, artifact = wandb.Table(columns=['a'], data=[[1]]), wandb.Artifact('notes', 'text')
    with artifact.new_file('a.txt') as file: file.write('a')
    run.log({'loss': 1, 'table': table}); run.log_artifact(artifact)
# %%
with wandb.init(project='second') as other: other.log({'loss': 2, 'table': wandb.Table(columns=['a'], data=table.data)})
# %%
run.finish(); print(run.project, other.project, wandb.run, table.data, list(artifact.manifest.entries))

# case: persistent client of Chroma
# classes: chromadb.ClientAPI chromadb.Collection
# loaded: chromadb
# part: libraries-3.14
import chromadb
client = chromadb.PersistentClient('db')
texts = client.create_collection('texts')
texts.add(ids=['a'], embeddings=[[1., 0]])
# %%
texts.add(ids=['b'], embeddings=[[0, 1.]])
# %%
print(texts.query(query_embeddings=[[0, 1.]])['ids'], client.list_collections())

# case: callback of Stable-Baselines3
# classes: stable_baselines3.common.callbacks.CheckpointCallback
# loaded: stable_baselines3
from stable_baselines3 import A2C
from stable_baselines3.common.callbacks import CheckpointCallback
saver = CheckpointCallback(1000, 'saved')
agent = A2C('MlpPolicy', 'CartPole-v1', seed=0).learn(10, callback=saver)
# %%
agent = agent.learn(10, callback=saver)
# %%
print(saver.n_calls, saver.model is agent, saver.globals['__name__'])

# case: learner of fastai after lr_find
# classes: fastai.learner.Learner
# loaded: fastai.tabular.all
import numpy as np, pandas as pd
from fastai.tabular import all as fa
fa.set_seed(0)
frame = pd.DataFrame({'a': np.arange(200.), 'y': np.arange(200) % 2})
learner = fa.tabular_learner(fa.TabularDataLoaders.from_df(frame, cont_names=['a'], y_names='y', bs=16))
# %%
with learner.no_bar(): learner.lr_find(num_it=15, show_plot=False, suggest_funcs=None)
# %%
with learner.no_bar(), learner.no_logging(): learner.fit(1)
print(learner.recorder.values)

# case: defaults of fastai in a process that repeats its imports
# classes: fastai.learner.Learner
# libraries: fastcore fastprogress fasttransform plum
from fastai.tabular.all import *
set_seed(0)
frame = pd.DataFrame({'a': np.arange(64.), 'y': np.arange(64) % 2})
learner = tabular_learner(TabularDataLoaders.from_df(frame, cont_names=['a'], y_names='y', bs=16))
# %%
defaults.lr = 0.5
with learner.no_bar(), learner.no_logging(): learner.fit_one_cycle(1)
# %%
class Stop(Callback):
    def before_batch(self): raise CancelFitException()
with learner.no_bar(), learner.no_logging(): learner.fit(1, cbs=Stop())
print(defaults is sys.modules['fastcore.basics'].defaults, sorted(vars(defaults)), defaults.lr)

# case: engine of SQLAlchemy without connections
# classes: sqlalchemy.Engine
import sqlalchemy as sa
from sqlalchemy import create_engine
engine = create_engine('sqlite:///a.db', pool_size=2)
# %%
with engine.begin() as connection: result = connection.execute(sa.text('create table t as select 1 a'))
engine.dispose()
# %%
with engine.connect() as connection: rows = connection.execute(sa.text('select * from t')).all()
engine.dispose()
# %%
print(rows[0].a, engine.pool.size(), sa.inspect(engine).get_table_names())
engine.dispose()

# case: an `Engine` while it has idle connections in its pool
# classes: sqlalchemy.Engine
# pins: idle connections
import sqlalchemy as sa
engine = sa.create_engine('sqlite:///a.db')
# %%
with engine.begin() as connection: result = connection.execute(sa.text('create temp table t as select 1'))
# %%
with engine.connect() as connection: print(connection.scalar(sa.text('select * from t')))

# case: an `Engine` with an event listener, an open transaction or an in-memory database
# classes: sqlalchemy.Engine
# pins: sqlalchemy.Engine
import sqlalchemy as sa
engine = sa.create_engine('sqlite:///a.db')
sa.event.listen(engine, 'connect', lambda *_: print('connected'))
# %%
engine.connect().close()
engine = sa.create_engine('sqlite://')
with engine.begin() as connection: result = connection.execute(sa.text('create table t(a)'))
# %%
print(sa.inspect(engine).get_table_names())
engine = sa.create_engine('sqlite:///a.db')
connection = engine.connect(); result = connection.execute(sa.text('create temp table t as select 1'))
# %%
print(connection.scalar(sa.text('select * from t')))
