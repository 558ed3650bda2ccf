# loaded: optuna omegaconf
# runs: nightly

# case: study that continues
# classes: optuna.Study optuna.samplers.TPESampler optuna.pruners.MedianPruner optuna.Trial
# classes: optuna.trial.FrozenTrial
import optuna
optuna.logging.set_verbosity(optuna.logging.WARNING)
sampler, pruner = optuna.samplers.TPESampler(seed=0, n_startup_trials=2), optuna.pruners.MedianPruner()
study = optuna.create_study(sampler=sampler, pruner=pruner)
objective = lambda trial: trial.suggest_float('x', -1, 1) ** 2
# %%
study.optimize(objective, 3)
best, trial = study.best_trial, study.ask()
# %%
study.tell(trial, objective(trial))
study.optimize(objective, 2)
print([each.value for each in study.trials], best.params, optuna.logging.get_verbosity())

# case: configuration with interpolation
# classes: omegaconf.DictConfig omegaconf.ListConfig
from omegaconf import OmegaConf
config = OmegaConf.create({'rate': 0.1, 'sizes': [1, '${rate}']})
sizes = config.sizes
# %%
config.rate = 0.5
OmegaConf.set_struct(config, True)
# %%
sizes.append(3)
print(OmegaConf.to_container(config, resolve=True), OmegaConf.is_struct(config))

# case: custom resolvers that you register
# libraries: omegaconf
from omegaconf import OmegaConf
OmegaConf.register_new_resolver('twice', lambda value: 2 * value)
# %%
config = OmegaConf.create({'size': '${twice:4}'})
# %%
print(config.size)
