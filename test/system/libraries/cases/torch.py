# loaded: numpy.random torch torch._dynamo torchvision
import torch
from torch import nn, optim
torch.manual_seed(0)
def total(*modules):
    return [sum(each.double().sum().item() for each in module.state_dict().values()) for module in modules]

# case: convolutional network in training
# classes: torch.nn.Sequential torch.nn.Conv2d torch.nn.BatchNorm2d torch.nn.Dropout torch.nn.Linear
# classes: torch.nn.CrossEntropyLoss torch.optim.AdamW torch.optim.lr_scheduler.OneCycleLR
# classes: torch.Tensor torch.nn.Parameter
conv, norm, drop, head = nn.Conv2d(1, 2, 3), nn.BatchNorm2d(2), nn.Dropout(), nn.Linear(8, 3)
model, weight = nn.Sequential(conv, norm, drop, nn.Flatten(), head), head.weight
criterion, optimizer = nn.CrossEntropyLoss(label_smoothing=0.1), optim.AdamW(model.parameters())
schedule = optim.lr_scheduler.OneCycleLR(optimizer, 0.1, total_steps=5)
def step():
    optimizer.zero_grad()
    loss = criterion(model(torch.randn(4, 1, 4, 4)), torch.tensor([0, 1, 2, 0]))
    loss.backward()
    optimizer.step()
    schedule.step()
    return loss
loss = step()
# %%
loss = step()
# %%
print(step().item(), loss.item(), total(model, norm), weight.grad.tolist(), schedule.get_last_lr())

# case: sequence models with tied weights
# classes: torch.nn.Embedding torch.nn.LSTM torch.nn.TransformerEncoderLayer torch.nn.LayerNorm
# classes: torch.nn.ModuleDict torch.optim.SGD torch.optim.lr_scheduler.LambdaLR torch.amp.GradScaler
embed, lstm, norm = nn.Embedding(5, 4), nn.LSTM(4, 4), nn.LayerNorm(4)
layer, head = nn.TransformerEncoderLayer(4, 2, 8), nn.Linear(4, 5)
head.weight = embed.weight
model = nn.ModuleDict(dict(embed=embed, lstm=lstm, norm=norm, layer=layer, head=head))
optimizer, scaler = optim.SGD(model.parameters(), 0.1, 0.9), torch.amp.GradScaler('cpu', growth_interval=2)
schedule = optim.lr_scheduler.LambdaLR(optimizer, lambda at: 0.5 ** at)
def step():
    optimizer.zero_grad()
    scaler.scale(head(norm(layer(lstm(embed(torch.randint(5, (3, 2))))[0]))).square().mean()).backward()
    scaler.step(optimizer), scaler.update(), schedule.step()
step()
# %%
step()
# %%
step()
print(total(model), head.weight is embed.weight, scaler.get_scale())

# case: data loaders
# classes: torch.utils.data.DataLoader torch.utils.data.TensorDataset torch.utils.data.Subset
# classes: torch.utils.data.WeightedRandomSampler torch.Generator
from torch.utils import data
generator, rows = torch.Generator().manual_seed(1), data.TensorDataset(torch.arange(12.0))
train, _ = data.random_split(rows, [8, 4], generator)
sampler = data.WeightedRandomSampler(torch.ones(8), 8, generator=generator)
loader = data.DataLoader(train, 2, sampler=sampler)
# %%
rows.tensors[0].mul_(2)
print(next(iter(loader)))
# %%
print(list(loader))

# case: unfinished iterator of a data loader
# libraries: torch
# pins: batches:
batches = iter(torch.utils.data.DataLoader(torch.arange(6), 2, shuffle=True))
# %%
print(next(batches))
# %%
print(list(batches))

# case: vision models and transforms
# classes: torchvision.models.ResNet torchvision.transforms.Compose
# classes: torchvision.transforms.v2.RandomResizedCrop torchvision.tv_tensors.BoundingBoxes
# classes: torchvision.datasets.FakeData
import torchvision
from torchvision import transforms, tv_tensors
from torchvision.transforms import v2
model = torchvision.models.ResNet(torchvision.models.resnet.BasicBlock, [1, 1, 1, 1], 2)
model.layer3 = model.layer4 = nn.Identity()
crop = v2.RandomResizedCrop(16)
steps = transforms.Compose([transforms.RandomHorizontalFlip(), transforms.ToTensor(), crop])
images = torchvision.datasets.FakeData(2, (3, 20, 20), transform=steps)
boxes = tv_tensors.BoundingBoxes([[1, 1, 9, 9]], format='XYXY', canvas_size=(20, 20))
# %%
model.fc = nn.Linear(128, 2)
boxes[0, 0] = 2
print(model(torch.stack([images[0][0], images[1][0]])).tolist())
# %%
print(model.eval()(images[0][0][None]).tolist(), crop(boxes))

# case: optimizers and schedules
# runs: nightly
# classes: torch.optim.Adam torch.optim.RMSprop torch.optim.Adagrad torch.optim.LBFGS
# classes: torch.optim.lr_scheduler.StepLR torch.optim.lr_scheduler.CosineAnnealingLR
# classes: torch.optim.lr_scheduler.ReduceLROnPlateau torch.optim.swa_utils.AveragedModel
model = nn.Linear(2, 1)
a, b, c = optim.Adam(model.parameters()), optim.RMSprop(model.parameters()), optim.Adagrad(model.parameters())
d, average = optim.LBFGS(model.parameters(), 0.1, 2), optim.swa_utils.AveragedModel(model)
e, f = optim.lr_scheduler.StepLR(a, 1), optim.lr_scheduler.CosineAnnealingLR(b, 5)
g = optim.lr_scheduler.ReduceLROnPlateau(c, patience=1)
def closure():
    model.zero_grad()
    loss = model(torch.ones(2)).square().sum()
    loss.backward()
    return loss
def step():
    for each in (a, b, c, d):
        each.step(closure)
    e.step(), f.step(), g.step(1), average.update_parameters(model)
step()
# %%
step()
# %%
step()
print(total(model, average), [each.param_groups[0]['lr'] for each in (a, b, c)])

# case: layers
# runs: nightly
# classes: torch.nn.GRU torch.nn.MultiheadAttention torch.nn.ConvTranspose2d torch.nn.GroupNorm
# classes: torch.nn.LazyLinear torch.nn.ModuleList torch.nn.utils.rnn.PackedSequence
gru, attention = nn.GRU(2, 2), nn.MultiheadAttention(2, 1, dropout=0.5)
up, norm, lazy, unused = nn.ConvTranspose2d(2, 2, 2), nn.GroupNorm(1, 2), nn.LazyLinear(2), nn.LazyLinear(1)
layers = nn.ModuleList([gru, attention, up, norm])
packed = nn.utils.rnn.pack_sequence([torch.randn(3, 2), torch.randn(1, 2)])
# %%
layers.append(lazy)
nn.init.orthogonal_(gru.weight_hh_l0)
# %%
state = gru(packed)[1].detach()
print(lazy(norm(up(attention(state, state, state)[0].view(1, 2, 2, 1)))).tolist(), total(layers))

# case: distributions
# runs: nightly
# classes: torch.distributions.Normal torch.distributions.Categorical
# classes: torch.distributions.MultivariateNormal torch.distributions.TransformedDistribution
from torch import distributions as d
mean = torch.zeros(2)
normal, choice = d.Normal(mean, torch.ones(2)), d.Categorical(torch.ones(9))
joint, squashed = d.MultivariateNormal(mean, torch.eye(2)), d.TransformedDistribution(normal, d.TanhTransform())
# %%
mean += 3
print(squashed.log_prob(torch.zeros(2)).tolist())
# %%
print([each.sample().tolist() for each in (normal, choice, joint, squashed)])

# case: traced graph
# runs: nightly
# classes: torch.fx.GraphModule
model = nn.Sequential(nn.Linear(2, 2), nn.ReLU())
traced = torch.fx.symbolic_trace(model)
# %%
nn.init.ones_(model[0].weight)
print(total(model))
# %%
print(traced(torch.ones(2)).tolist())

# case: compiled and parallel modules
# runs: nightly
# classes: torch._dynamo.OptimizedModule torch.nn.DataParallel
model = nn.Linear(2, 2)
compiled, parallel = torch.compile(model, backend='eager'), nn.DataParallel(model)
# %%
compiled(torch.ones(2)).sum().backward()
optim.SGD(model.parameters(), 0.1).step()
# %%
print(compiled(torch.ones(2)).tolist(), parallel(torch.ones(2)).tolist())

# case: custom operator
# runs: nightly
# classes: torch.library.CustomOpDef
@torch.library.custom_op('notebook::twice', mutates_args=())
def twice(x: torch.Tensor) -> torch.Tensor:
    return 2 * x
# %%
by_name = torch.ops.notebook.twice.default
# %%
print(twice(torch.ones(1)), by_name(torch.ones(1)))

# case: image folder with workers
# runs: nightly
# classes: torchvision.datasets.ImageFolder
import os, PIL.Image, torchvision
for at in range(3):
    os.makedirs(f'images/{at}')
    PIL.Image.new('L', (2, 2), at).save(f'images/{at}/a.png')
images = torchvision.datasets.ImageFolder('images', torchvision.transforms.ToTensor())
loader = torch.utils.data.DataLoader(images, shuffle=True, num_workers=1)
# %%
print([label for _, label in loader])
# %%
print([label for _, label in loader], images.classes)

# case: persistent workers of a data loader
# runs: nightly
# classes: torch.utils.data.DataLoader
# pins: persistent workers
loader = torch.utils.data.DataLoader(
    range(2), collate_fn=lambda _: torch.rand(1), num_workers=1, persistent_workers=True, multiprocessing_context='fork')
# %%
print(list(loader))
# %%
print(list(loader))
