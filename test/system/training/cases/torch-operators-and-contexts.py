# loaded: torch._dynamo
# %%
import torch
from torch.overrides import TorchFunctionMode
from torch.utils._python_dispatch import TorchDispatchMode
@torch.library.custom_op('mine::cube', mutates_args=())
def cube(x: torch.Tensor) -> torch.Tensor:
    return x * x * x
cube.register_fake(lambda x: torch.empty_like(x))
cube.register_autograd(lambda ctx, given: 3 * ctx.saved_tensors[0] ** 2 * given,
                       setup_context=lambda ctx, inputs, output: ctx.save_for_backward(*inputs))
cube.register_autocast('cpu', torch.float16)
def register_unnamed():
    @torch.library.custom_op('mine::clear', mutates_args=('x',), device_types='cpu')
    def clear(x: torch.Tensor) -> None:
        x.zero_()
register_unnamed()
by_name, add = torch.ops.mine.cube.default, torch.ops.aten.add
grows, filled, viewed = torch.arange(50_000.), torch.ones(50_000), torch.ones(50_000)
view = viewed.numpy()
# %%
x = torch.tensor([2.], requires_grad=True)
cube(x).backward()
torch.ops.mine.clear(filled)
with torch.autocast('cpu'):
    print(x.grad, by_name(x.detach()), add(x, 1).item(), filled.sum())
print(cube(torch.ones(3, device='meta')), grows.resize_(90_000)[49_999])
print(torch.arange(70_000., out=filled.resize_(0)).sum(), viewed.untyped_storage().resizable())
# %%
seen, packed = [], []
class Functions(TorchFunctionMode):
    def __torch_function__(self, function, types, args=(), kwargs=None):
        seen.append(function.__name__)
        return function(*args, **kwargs or {})
class Operators(TorchDispatchMode):
    def __torch_dispatch__(self, function, types, args=(), kwargs=None):
        seen.append(function.name())
        return function(*args, **kwargs or {})
def pack(tensor):
    packed.append(1)
    return tensor
entered = [Functions(), Operators(), torch.autograd.graph.saved_tensors_hooks(pack, lambda t: t)]
for context in entered:
    context.__enter__()
_ = torch.device('meta').__enter__()
# %%
print(torch.ones(2).device, (x * x).requires_grad, seen, packed)
torch.device('meta').__exit__(None, None, None)
for context in reversed(entered):
    context.__exit__(None, None, None)
# %%
print(torch.ones(2).device, (x * x).requires_grad, len(seen), packed, grows.shape)
_ = torch.autograd.forward_ad.enter_dual_level()
# %%
torch.autograd.forward_ad._current_level = -1
torch.library.define('mine::plain', '(Tensor x) -> Tensor')
# %%
