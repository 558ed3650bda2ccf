# %%
import torch
from torch.utils.data import DataLoader, TensorDataset, random_split
torch.manual_seed(3)
torch.set_default_dtype(torch.float64)
# %%
data = TensorDataset(torch.arange(12.0).reshape(6, 2), torch.arange(6))
loader = DataLoader(data, batch_size=4, shuffle=True)
[labels for _, labels in loader]
# %%
batches = iter(loader)
next(batches)
# %%
next(batches)
# %%
train, test = random_split(data, [4, 2])
train.indices, test.indices
# %%
weights = torch.ones(3, requires_grad=True)
scores = weights * 2
# %%
scores.sum().backward()
weights.grad
# %%
view = weights.detach()[1:]
view[0] = 9
weights
# %%
torch.rand(2), torch.get_default_dtype()
# %%
torch.save({'w': weights}, 'weights.pt')
torch.load('weights.pt')
