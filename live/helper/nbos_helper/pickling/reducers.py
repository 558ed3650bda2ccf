"""Which function takes objects of a type apart."""

import array
import copyreg
import enum
import re
import types
import weakref
from collections.abc import Callable

from ..support import ENDED, REDUCERS, entry_for
from .arrays import reduce_array, reduce_record
from .caches import reduce_lru_cache
from .calls import Call, reduce_call
from .classes import reduce_class, reduce_class_content, reduce_member
from .ended import unless_ended
from .errors import reduce_error
from .functions import (
    reduce_builtin, reduce_cell, reduce_code, reduce_function, reduce_lazy_import, reduce_method,
    reduce_module, reduce_module_space, reduce_shell,
)
from .made_again import (
    delegates, is_made_bare, is_prepared_on_call, reduce_bare, reduce_csv_reader, reduce_csv_writer,
    reduce_delegating, reduce_hash, reduce_match, reduce_prepared, reduce_struct,
)
from ..naming import full_name, share_freely
from .operators import reduce_named_operator, reduce_operator
from .own_dicts import (
    class_state_of, has_own_constructor, intercepts_items, may_take_dict, reduce_attribute_dict,
    reduce_class_state, reduce_default_dict, reduce_intercepting,
)
from .refused import (
    StaysBehind, reduce_placeholder, reduce_refused, reduce_stays_behind, refusal_of,
)
from .side_effects import reduce_registered
from .tensors import StorageMemory, reduce_storage_memory, reduce_tensor
from .whole import pickles_itself, reduce_whole, reduce_whole_bare
from .values import (
    reduce_array_module, reduce_bare_object, reduce_cached_property, reduce_dataclass_marker,
    reduce_environment, reduce_generator, reduce_log_handler, reduce_memoryview, reduce_new_type,
    reduce_property, reduce_proxy, reduce_sentinel, reduce_type_alias, reduce_type_variable,
    reduce_view, reduce_weak_container, reduce_weak_proxy, reduce_weakref, reduce_wrapped,
)
from ..wire import ClassContent, ModuleSpace, Placeholder
from ..wire.caches import CACHED_FUNCTION

KERAS_BASE = 'keras.src.saving.keras_saveable.KerasSaveable'


def classify(cls):
    """The handler of a type that HANDLERS does not name; None for pickle's own way."""
    reducer = reducer_of(cls)
    return reducer if entry_for(ENDED, cls) is None else unless_ended(cls, reducer)


def reducer_of(cls: type) -> 'Callable | None':
    if issubclass(cls, type):
        return reduce_class
    if issubclass(cls, enum.Enum):
        return reduce_member
    # A library's file may know how to save one subclass of a refused class.
    if refusal_of(cls) is not None and (full_name(cls) not in REDUCERS or full_name(cls) in ENDED):
        return reduce_refused
    names = list(map(full_name, cls.__mro__))
    # A layer of Keras also inherits from its backend's class, which comes first.
    reducer = REDUCERS[KERAS_BASE] if KERAS_BASE in names else entry_for(REDUCERS, cls)
    if reducer is not None:
        return reducer
    if class_state_of(cls) is not None:
        return reduce_class_state
    if type(copyreg.dispatch_table.get(cls)) is types.FunctionType:
        return reduce_registered
    if has_own_constructor(cls):
        return reduce_default_dict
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


# The reducers that are not written for a particular class.
GENERAL_HANDLERS = (
    None, reduce_bare, reduce_intercepting, reduce_prepared, reduce_whole, reduce_whole_bare,
    reduce_registered, reduce_default_dict,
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
    CACHED_FUNCTION: reduce_lru_cache,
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
# The standard library, arrays and tensors. The files of libraries/ add the rest.
REDUCERS.update({
    'builtins.BaseException': reduce_error,
    'builtins.module': reduce_module,
    'builtins.lazy_import': reduce_lazy_import,
    'builtins.sentinel': reduce_sentinel,
    'builtins.PyCapsule': reduce_bare_object,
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
    'dataclasses._MISSING_TYPE': reduce_dataclass_marker,
    'dataclasses._FIELD_BASE': reduce_dataclass_marker,
    'dataclasses._KW_ONLY_TYPE': reduce_dataclass_marker,
    'dataclasses._HAS_DEFAULT_FACTORY_CLASS': reduce_dataclass_marker,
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
    'random.Random': reduce_generator,
    'numpy.random.mtrand.RandomState': reduce_generator,
    'numpy.dtype': share_freely,
    'numpy.generic': share_freely,
    'numpy.void': reduce_record,
    'torch.dtype': share_freely,
    'torch.device': share_freely,
    'torch.Size': share_freely,
    'numpy.ndarray': reduce_array,
    'pandas.core.dtypes.base.ExtensionDtype': share_freely,
    'pandas.api.extensions.ExtensionDtype': share_freely,
    'torch._tensor.Tensor': reduce_tensor,
    'torch.Tensor': reduce_tensor,
    'torch._library.custom_ops.CustomOpDef': reduce_operator,
    'torch._ops.OpOverloadPacket': reduce_named_operator,
    'torch._ops.OpOverload': reduce_named_operator,
})
