# %%
import torch
from torch import nn
import torch.nn.functional as F
torch.manual_seed(1)
# %%
class Net(nn.Module):
    def __init__(self):
        super().__init__()
        self.convolution = nn.Conv2d(1, 4, 3)
        self.norm = nn.BatchNorm2d(4)
        self.out = nn.Linear(4 * 36, 3)
    def forward(self, x):
        x = F.relu(self.norm(self.convolution(x)))
        return self.out(x.flatten(1))
net = Net()
net
# %%
images, labels = torch.rand(30, 1, 8, 8), torch.randint(3, (30,))
optimiser = torch.optim.SGD(net.parameters(), lr=0.1, momentum=0.9)
losses = []
# %%
shapes = []
hook = net.convolution.register_forward_hook(lambda module, a, out: shapes.append(tuple(out.shape)))
# %%
for epoch in range(5):
    optimiser.zero_grad()
    loss = F.cross_entropy(net(images), labels)
    loss.backward()
    optimiser.step()
    losses.append(round(loss.item(), 4))
losses, len(shapes)
# %%
hook.remove()
net(images[:1])
len(shapes)
# %%
best = {name: value.clone() for name, value in net.state_dict().items()}
net.load_state_dict(best)
# %%
(net(images).argmax(1) == labels).float().mean()
