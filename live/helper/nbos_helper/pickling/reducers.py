"""Which function takes objects of a type apart."""

import array
import enum
import functools
import re
import types
import weakref

from .arrays import reduce_array, reduce_blocks, reduce_frame, reduce_index
from .caches import reduce_lru_cache
from .calls import Call, reduce_call
from .classes import reduce_class, reduce_class_content
from .errors import reduce_error
from .functions import (
    reduce_builtin, reduce_cell, reduce_code, reduce_function, reduce_method, reduce_module,
    reduce_module_space, reduce_shell,
)
from .keras_objects import reduce_keras_object, reduce_keras_tracker
from .lossy import (
    reduce_booster, reduce_default_strategy, reduce_dispatcher, reduce_generator,
    reduce_gym_environment, reduce_mapped_table, reduce_plotly_object, reduce_plotly_validator,
    reduce_vector_wrapper,
)
from .made_again import (
    delegates, is_made_bare, is_prepared_on_call, reduce_bare, reduce_csv_reader, reduce_csv_writer,
    reduce_delegating, reduce_element, reduce_element_tree, reduce_hash, reduce_match,
    reduce_prepared, reduce_struct,
)
from ..naming import full_name, share_freely
from .operators import reduce_named_operator, reduce_operator
from .own_dicts import (
    class_state_of, intercepts_items, may_take_dict, reduce_attribute_dict, reduce_class_state,
    reduce_intercepting,
)
from .refused import (
    StaysBehind, reduce_placeholder, reduce_refused, reduce_stays_behind, refusal_of,
)
from .tensors import StorageMemory, reduce_storage_memory, reduce_tensor
from .training import (
    reduce_data_loader, reduce_hook_handle, reduce_jax_array, reduce_optimizer,
    reduce_progress_bar, reduce_summary_writer, reduce_torch_generator, reduce_torch_module,
)
from .whole import pickles_itself, reduce_whole, reduce_whole_bare
from .values import (
    reduce_array_module, reduce_bare_object, reduce_cached_property, reduce_callbacks,
    reduce_environment, reduce_log_handler, reduce_memoryview, reduce_new_type, reduce_property,
    reduce_proxy, reduce_sentinel, reduce_type_alias, reduce_type_variable, reduce_view,
    reduce_weak_container, reduce_weak_proxy, reduce_weakref, reduce_wrapped,
)
from ..wire import ClassContent, ModuleSpace, Placeholder


def classify(cls):
    """The handler of a type that HANDLERS does not name; None for pickle's own way."""
    if issubclass(cls, type):
        return reduce_class
    if issubclass(cls, enum.Enum):
        return share_freely
    if refusal_of(cls) is not None:
        return reduce_refused
    names = list(map(full_name, cls.__mro__))
    # A layer of Keras also inherits from its backend's class, which comes first.
    if 'keras.src.saving.keras_saveable.KerasSaveable' in names:
        return reduce_keras_object
    for name in names:
        if name in HANDLERS_OF_BASES:
            return HANDLERS_OF_BASES[name]
    if class_state_of(cls) is not None:
        return reduce_class_state
    if pickles_itself(cls):
        return reduce_whole_bare if is_made_bare(cls) else reduce_whole
    if intercepts_items(cls):
        return reduce_intercepting
    if is_made_bare(cls):
        return reduce_bare
    if is_prepared_on_call(cls) and not delegates(cls):
        return reduce_prepared
    if delegates(cls):
        return reduce_delegating
    is_dict = issubclass(cls, dict) and cls.__dictoffset__ and may_take_dict(cls)
    return reduce_attribute_dict if is_dict else None


# Those that know nothing of a particular type.
GENERAL_HANDLERS = (
    None, reduce_bare, reduce_intercepting, reduce_prepared, reduce_whole, reduce_whole_bare,
)

HANDLERS = {
    Call: reduce_call,
    Placeholder: reduce_placeholder,
    StaysBehind: reduce_stays_behind,
    ClassContent: reduce_class_content,
    StorageMemory: reduce_storage_memory,
    types.FunctionType: reduce_function,
    types.CodeType: reduce_code,
    types.CellType: reduce_cell,
    types.MethodType: reduce_method,
    types.BuiltinMethodType: reduce_builtin,
    # Those that are told their class.
    type(re.compile('').scanner('').search): reduce_builtin,
    types.ModuleType: reduce_module,
    ModuleSpace: reduce_module_space,
    types.MappingProxyType: reduce_proxy,
    functools._lru_cache_wrapper: reduce_lru_cache,
    type({}.keys()): reduce_view,
    type({}.values()): reduce_view,
    type({}.items()): reduce_view,
    object: reduce_bare_object,
    property: reduce_property,
    classmethod: reduce_wrapped,
    staticmethod: reduce_wrapped,
    memoryview: reduce_memoryview,
    array.array: reduce_array_module,
    weakref.ProxyType: reduce_weak_proxy,
    weakref.CallableProxyType: reduce_weak_proxy,
    weakref.WeakSet: reduce_weak_container,
    weakref.WeakKeyDictionary: reduce_weak_container,
    weakref.WeakValueDictionary: reduce_weak_container,
}
# By name of a class in the MRO, so that nothing is imported for it.
HANDLERS_OF_BASES = {
    'builtins.BaseException': reduce_error,
    'builtins.module': reduce_module,
    'functools.cached_property': reduce_cached_property,
    'weakref.ReferenceType': reduce_weakref,
    'builtins.weakref': reduce_weakref,
    'typing.TypeVar': reduce_type_variable,
    'typing.ParamSpec': reduce_type_variable,
    'typing.TypeVarTuple': reduce_type_variable,
    'typing.TypeAliasType': reduce_type_alias,
    'typing.NewType': reduce_new_type,
    'logging.Handler': reduce_log_handler,
    'logging.Logger': share_freely,
    'dataclasses._MISSING_TYPE': reduce_sentinel,
    'dataclasses._FIELD_BASE': reduce_sentinel,
    'dataclasses._KW_ONLY_TYPE': reduce_sentinel,
    'dataclasses._HAS_DEFAULT_FACTORY_CLASS': reduce_sentinel,
    'os._Environ': reduce_environment,
    'IPython.core.interactiveshell.InteractiveShell': reduce_shell,
    'datetime.date': share_freely,
    'datetime.time': share_freely,
    'datetime.timedelta': share_freely,
    'datetime.tzinfo': share_freely,
    'decimal.Decimal': share_freely,
    'fractions.Fraction': share_freely,
    'uuid.UUID': share_freely,
    'pathlib.PurePath': share_freely,
    'pathlib._local.PurePath': share_freely,
    're.Pattern': share_freely,
    're.Match': reduce_match,
    '_struct.Struct': reduce_struct,
    '_csv.reader': reduce_csv_reader,
    '_csv.writer': reduce_csv_writer,
    '_hashlib.HASH': reduce_hash,
    '_hashlib.HMAC': reduce_hash,
    '_blake2.blake2b': reduce_hash,
    '_blake2.blake2s': reduce_hash,
    'lxml.etree._Element': reduce_element,
    'lxml.etree._ElementTree': reduce_element_tree,
    'random.Random': reduce_generator,
    'numpy.random.mtrand.RandomState': reduce_generator,
    'numpy.dtype': share_freely,
    'numpy.generic': share_freely,
    'numpy.ufunc': share_freely,
    'torch.dtype': share_freely,
    'torch.device': share_freely,
    'torch.Size': share_freely,
    'numpy.ndarray': reduce_array,
    'pandas.core.generic.NDFrame': reduce_frame,
    'pandas.core.internals.blocks.Block': reduce_blocks,
    'pandas.core.internals.managers.BaseBlockManager': reduce_blocks,
    'pandas.core.indexes.base.Index': reduce_index,
    'pandas.Index': reduce_index,
    'pandas.core.dtypes.base.ExtensionDtype': share_freely,
    'pandas.api.extensions.ExtensionDtype': share_freely,
    'torch._tensor.Tensor': reduce_tensor,
    'torch.Tensor': reduce_tensor,
    'torch._C.Generator': reduce_torch_generator,
    'torch._library.custom_ops.CustomOpDef': reduce_operator,
    'torch._ops.OpOverloadPacket': reduce_named_operator,
    'torch._ops.OpOverload': reduce_named_operator,
    'torch.optim.optimizer.Optimizer': reduce_optimizer,
    'torch.nn.modules.module.Module': reduce_torch_module,
    'torch.utils.hooks.RemovableHandle': reduce_hook_handle,
    'torch.utils.data.dataloader.DataLoader': reduce_data_loader,
    'torch.utils.tensorboard.writer.SummaryWriter': reduce_summary_writer,
    'tensorboardX.writer.SummaryWriter': reduce_summary_writer,
    'tqdm.std.tqdm': reduce_progress_bar,
    'jaxlib._jax.ArrayImpl': reduce_jax_array,
    'jaxlib.xla_extension.ArrayImpl': reduce_jax_array,
    'keras.src.utils.tracking.Tracker': reduce_keras_tracker,
    'gymnasium.utils.ezpickle.EzPickle': reduce_gym_environment,
    'gym.utils.ezpickle.EzPickle': reduce_gym_environment,
    'stable_baselines3.common.vec_env.base_vec_env.VecEnvWrapper': reduce_vector_wrapper,
    'tensorflow.python.distribute.distribute_lib._DefaultDistributionStrategy':
        reduce_default_strategy,
    'plotly.basedatatypes.BaseFigure': reduce_plotly_object,
    'plotly.basedatatypes.BasePlotlyType': reduce_plotly_object,
    '_plotly_utils.basevalidators.BaseValidator': reduce_plotly_validator,
    'lightgbm.basic.Booster': reduce_booster,
    'datasets.table.MemoryMappedTable': reduce_mapped_table,
    'numba.core.registry.CPUDispatcher': reduce_dispatcher,
    'matplotlib.cbook.CallbackRegistry': reduce_callbacks,
}
