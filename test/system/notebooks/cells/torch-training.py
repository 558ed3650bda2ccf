# %%
import torch
from torch import nn
torch.manual_seed(0)
torch.set_printoptions(precision=3)
# %%
x = torch.linspace(-2, 2, 64).unsqueeze(1)
y = x ** 3 + 0.1 * torch.randn_like(x)
model = nn.Sequential(nn.Linear(1, 16), nn.Tanh(), nn.Dropout(0.1), nn.Linear(16, 1))
optimiser = torch.optim.Adam(model.parameters(), lr=0.02)
schedule = torch.optim.lr_scheduler.StepLR(optimiser, 50, 0.5)
# %%
def train(epochs):
    for _ in range(epochs):
        optimiser.zero_grad()
        loss = nn.functional.mse_loss(model(x), y)
        loss.backward()
        optimiser.step()
        schedule.step()
    return loss.item()
print(f'{train(60):.4f}')
# %%
print(f'{train(60):.4f}', schedule.get_last_lr())
# %%
loss = nn.functional.mse_loss(model(x), y)
loss
# %%
loss.backward()
model[0].weight.grad.flatten()[:4]
# %%
model.eval()
with torch.no_grad():
    print(model(x[:3]))
# %%
sum(p.numel() for p in model.parameters()), optimiser.param_groups[0]['params'][0] is model[0].weight
