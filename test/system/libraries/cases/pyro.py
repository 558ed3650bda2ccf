# loaded: pyro pyro.infer pyro.optim

# case: variational inference goes on with its parameters
# classes: pyro.infer.SVI pyro.params.param_store.ParamStoreDict pyro.infer.autoguide.AutoNormal
import pyro, pyro.distributions as dist, torch
pyro.set_rng_seed(0)
def model():
    scale = pyro.param('scale', torch.ones(()), constraint=dist.constraints.positive)
    pyro.sample('seen', dist.Normal(pyro.sample('mean', dist.Normal(0., 1.)), scale), obs=torch.tensor(3.))
guide = pyro.infer.autoguide.AutoNormal(model)
svi = pyro.infer.SVI(model, guide, pyro.optim.Adam({'lr': 0.1}), pyro.infer.Trace_ELBO())
store = pyro.get_param_store()
# %%
print([svi.step() for _ in range(3)])
# %%
print([svi.step() for _ in range(3)], pyro.param('scale'), guide.median(), store is pyro.get_param_store())
# %%
pyro.clear_param_store()
# %%
print(list(store))

# case: a sampler runs again
# classes: pyro.infer.MCMC
import pyro, pyro.distributions as dist
pyro.set_rng_seed(0)
kernel = pyro.infer.NUTS(lambda: pyro.sample('a', dist.Normal(0., 1.)))
mcmc = pyro.infer.MCMC(kernel, num_samples=3, warmup_steps=3, disable_progbar=True)
# %%
mcmc.run()
# %%
print(mcmc.get_samples(), mcmc.run(), mcmc.get_samples())
