# %%
import torch
def make_repeatable():
    torch.use_deterministic_algorithms(True, warn_only=True)
    torch.set_num_threads(3)
    torch.set_printoptions(precision=2)
    setattr(torch.backends.cudnn, 'bench' + 'mark', True)
    torch.backends.cuda.enable_flash_sdp(False)
make_repeatable()
# %%
assert torch.is_deterministic_algorithms_warn_only_enabled() and torch.get_num_threads() == 3
assert torch.backends.cudnn.benchmark and repr(torch.tensor(1 / 3)) == 'tensor(0.33)'
assert not torch.backends.cuda.flash_sdp_enabled()
torch.use_deterministic_algorithms(False)
# %%
assert not torch.are_deterministic_algorithms_enabled()
