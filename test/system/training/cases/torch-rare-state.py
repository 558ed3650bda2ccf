# loaded: torch._dynamo torch.utils.tensorboard transformers.models.gpt2.modeling_gpt2 lightning
# %%
import multiprocessing, torch
from transformers import AutoConfig, PretrainedConfig
class Config(PretrainedConfig):
    model_type = 'mine'
def prepare():
    AutoConfig.register('mine', Config)
    torch.serialization.add_safe_globals([Config])
    torch.set_autocast_enabled('cpu', True)
    torch.multiprocessing.set_sharing_strategy('file_system')
    multiprocessing.set_start_method('spawn', force=True)
prepare()
grows, viewed = torch.ones(2), torch.ones(2)
view = viewed.numpy()
# %%
assert type(AutoConfig.for_model('mine')) is Config
assert Config in torch.serialization.get_safe_globals()
assert (torch.ones(2, 2) @ torch.ones(2, 2)).dtype is torch.bfloat16
assert torch.multiprocessing.get_sharing_strategy() == 'file_system'
assert multiprocessing.get_start_method() == 'spawn'
assert grows.resize_(5).shape == (5,) and not viewed.untyped_storage().resizable()
torch.multiprocessing.set_sharing_strategy('file_descriptor')
hogwild = torch.nn.Linear(1, 1).share_memory()
