# loaded: torch torch._dynamo torch_geometric
# part: torchscript
# runs: nightly
import torch
from torch import nn
torch.manual_seed(0)
def total(*modules):
    return [sum(each.double().sum().item() for each in module.state_dict().values()) for module in modules]

# case: TorchScript module
# pins: TorchScript module
# classes: torch.jit.ScriptModule
model = nn.Linear(2, 2)
scripted = torch.jit.trace(model, torch.ones(2))
# %%
nn.init.ones_(model.weight)
print(total(model))
# %%
print(scripted(torch.ones(2)).tolist())

# case: graph network
# classes: torch_geometric.data.Data torch_geometric.data.HeteroData torch_geometric.data.Batch
# classes: torch_geometric.nn.GCNConv torch_geometric.nn.GATConv torch_geometric.loader.DataLoader
import torch_geometric as pyg
graph = pyg.data.Data(torch.randn(3, 2), torch.tensor([[0, 1], [1, 2]]))
mixed, loader = pyg.data.HeteroData(), pyg.loader.DataLoader([graph, graph], 2)
conv, attention = pyg.nn.GCNConv(2, 2), pyg.nn.GATConv(-1, 1)
# %%
graph.x += 1
mixed['user'].x = graph.x
batch = next(iter(loader))
attention(conv(batch.x, batch.edge_index), batch.edge_index).sum().backward()
# %%
print(attention(conv(batch.x, batch.edge_index), batch.edge_index).tolist(), batch[1], mixed, conv.bias.grad)

# case: monkey patches that you apply to other modules after creating a GNN layer
# libraries: torch_geometric
import string, torch
from torch_geometric.nn import GATv2Conv
print(GATv2Conv(2, 2).in_channels)
string.Template.shout = lambda self: self.template.upper()
# %%
layer = GATv2Conv(2, 2)
# %%
print(string.Template('a').shout(), layer(torch.ones(2, 2), torch.tensor([[0], [1]])).shape)
