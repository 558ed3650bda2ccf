# loaded: torch._dynamo torch.utils.tensorboard transformers.models.gpt2.modeling_gpt2 lightning
# %%
import glob, torch
from torch import nn
from torch.utils.data import DataLoader
from torch.utils.tensorboard import SummaryWriter
torch.manual_seed(0)
loader = DataLoader(list(range(8)), 4, shuffle=True, num_workers=1, persistent_workers=True,
                    multiprocessing_context='fork')
print(list(loader))
# %%
print(list(loader), torch.rand(1))
# %%
print(list(loader), torch.rand(1))
writer = SummaryWriter('runs')
writer.add_scalar('loss', 1.0, 1)
# %%
writer.add_scalar('loss', 0.5, 2)
normed = nn.utils.parametrizations.weight_norm(nn.Linear(2, 2))
older = nn.utils.weight_norm(nn.Linear(2, 2))
# %%
def tune():
    from torch._dynamo import config
    config.recompile_limit = 77
tune()
print(normed(torch.ones(2)).tolist(), older(torch.ones(2)).tolist())
# %%
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator
assert torch._dynamo.config.recompile_limit == 77
writer.close()
assert [each.value for each in EventAccumulator('runs').Reload().Scalars('loss')] == [1.0, 0.5]
