# loaded: torch._dynamo torch.utils.tensorboard transformers.models.gpt2.modeling_gpt2 lightning
# %%
import torch
from torch import nn
torch.manual_seed(0)
calls = []
net = nn.Sequential(nn.Linear(2, 2), nn.Linear(2, 1))
net[1].register_full_backward_hook(lambda layer, into, out: calls.append(1))
loss = net(torch.ones(1, 2)).sum()
# %%
loss.backward()
assert calls == [1]
# %%
w = torch.tensor([1.0, 2.0], requires_grad=True)
hidden = w * 3
hidden.retain_grad()
loss = (hidden ** 2).sum()
# %%
loss.backward()
# %%
assert hidden.grad.tolist() == [6, 12] and hidden.retains_grad
assert repr(loss) == 'tensor(45., grad_fn=<SumBackward0>)'
# %%
x = torch.tensor(2.0, requires_grad=True)
y = x ** 3
# %%
slope, = torch.autograd.grad(y + x * x, x, create_graph=True)
curve, = torch.autograd.grad(slope, x)
assert curve.item() == 14
del y, slope
# %%
masked = torch.tensor([1.0, 2.0], requires_grad=True)
mask = masked.register_hook(lambda grad: grad * torch.tensor([0.0, 1.0]))
# %%
(masked * 5).sum().backward()
assert masked.grad.tolist() == [0, 5]
mask.remove()
# %%
(masked * 5).sum().backward()
assert masked.grad.tolist() == [5, 10]
# %%
everywhere = nn.modules.module.register_module_forward_hook(lambda *given: calls.append(2))
# %%
net(torch.ones(1, 2)).sum().item()
assert calls.count(2) == 3
everywhere.remove()
# %%
shown = net(torch.ones(1, 2)).sum().item()
assert calls.count(2) == 3
net(torch.ones(1, 2))
# %%
class Tagged(torch.Tensor):
    pass
tagged = torch.ones(2).as_subclass(Tagged).requires_grad_()
sparse = torch.eye(2).to_sparse().requires_grad_()
(tagged * tagged).sum().backward()
torch.sparse.sum(sparse).backward()
# %%
assert tagged.is_leaf and type(tagged) is Tagged and tagged.grad.tolist() == [2, 2] and sparse.grad is not None
