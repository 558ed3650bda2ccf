"""Layers, models, optimizers and metrics of Keras 3 travel by their attributes.

Their own pickle is a `.keras` file, which duplicates shared layers and cannot find the classes of
a notebook. Keras indexes objects by `id()`, so those indexes are computed again on loading.
"""

import sys
from typing import Any

from ..gpu.imports import GPU_IMPORTS
from ..naming import loaded
from ..pickling.calls import Call
from ..pickling.reducers import KERAS_BASE
from ..support import COMPARED, place, reduces
from ..wire import make_bare, set_each_plain, set_plain

# Keras compiles these again when they are None.
COMPILED = ('train_function', 'test_function', 'predict_function')
# TensorFlow lists those functions again among the parts of a checkpoint.
TRACKED = '_self_unconditional_checkpoint_dependencies'
TRACKED_NAMES = '_self_unconditional_dependency_names'
# Sets and dicts whose keys are the ids of an object's variables or losses.
INDEXES = (
    '_trainable_variables_indices', '_weight_decay_by_var_key', '_exclude_from_weight_decay',
    '_exclude_from_weight_decay_cache', '_var_to_optimizer_idx', '_loss_ids',
)
COMPARED['keras.src.utils.tracking.Tracker'] = ('locked',)


@reduces(KERAS_BASE)
def reduce_keras_object(pickler: Any, obj: Any) -> tuple:
    """The first layer of a graph carries the attributes of all its layers.

    Following the graph from layer to layer would exceed the recursion limit in a deep model.
    """
    included = pickler.findings.included
    if id(obj) in included:
        return make_bare, (type(obj),)
    included.add(id(obj))
    graph = [obj]
    for each in graph:
        for neighbour in neighbours_of(each):
            if neighbour is not None and id(neighbour) not in included:
                included.add(id(neighbour))
                graph.append(neighbour)
    state = [(each, portable_attributes(each)) for each in graph]
    return make_bare, (type(obj),), state, None, None, set_each_plain


def neighbours_of(obj: Any) -> list:
    attributes = vars(obj)
    sources = [getattr(tensor, '_keras_history', (None,))[0]
               for node in attributes.get('_inbound_nodes', ()) for tensor in node.input_tensors]
    return sources + [node.operation for node in attributes.get('_outbound_nodes', ())]


def portable_attributes(obj: Any) -> dict:
    attributes = dict(vars(obj))
    attributes.update((name, None) for name in COMPILED if name in attributes)
    if attributes.get(TRACKED_NAMES):
        attributes[TRACKED] = [each for each in attributes[TRACKED] if each.name not in COMPILED]
        attributes[TRACKED_NAMES] = {each.name: each.ref for each in attributes[TRACKED]}
    indexed = [*attributes.get('_trainable_variables', ()), *attributes.get('_losses', ())]
    for name in INDEXES:
        if attributes.get(name):
            attributes[name] = with_new_ids(attributes[name], indexed)
    if '_nodes_by_depth' in attributes:
        keys = [Call(str.format, '{}_ib-{}', Call(id, node.operation),
                     node.operation._inbound_nodes.index(node))
                for nodes in attributes['_nodes_by_depth'].values() for node in nodes]
        attributes['_nodes'] = Call(set, keys)
    return attributes


def with_new_ids(index: Any, objects: list) -> Any:
    """A set or dict whose keys become the ids that `objects` have after loading."""
    new_ids = {id(each): Call(id, each) for each in objects if id(each) in index}
    # Optimizers of the TensorFlow backend use TensorFlow's own ids of the variables.
    for value in (getattr(each, '_value', each) for each in objects):
        if getattr(value, '_unique_id', None) in index:
            new_ids[value._unique_id] = Call(getattr, value, '_unique_id')
    if not new_ids:
        return index
    if isinstance(index, dict):
        return {new_ids.get(key, key): value for key, value in index.items()}
    return Call(set, list(new_ids.values()))


@reduces('keras.src.utils.tracking.Tracker')
def reduce_keras_tracker(pickler: Any, tracker: Any) -> tuple:
    ids = {name: Call(set, [Call(id, each) for each in store])
           for name, (_, store) in tracker.config.items()}
    return make_bare, (type(tracker),), {**vars(tracker), 'stored_ids': ids}, None, None, set_plain


@place('global state of Keras')
class KerasState:
    """The counters behind layer names, the seed and the settings, which are thread-local."""

    MODULE = 'keras.src.backend.common.global_state'
    NAMES = ('object_name_uids', 'global_seed_generator', 'global_random_seed', 'dtype_policy',
             'interactive_logging', 'traceback_filtering', 'safe_mode_saving', 'flash_attention')

    @staticmethod
    def take() -> dict:
        module = loaded(KerasState.MODULE)
        if module is None:
            return {}
        state = {name: module.get_global_attribute(name) for name in KerasState.NAMES}
        # By name: layers share the policy object, and would be recorded with it after every cell.
        return {**state, 'dtype_policy': state['dtype_policy'] and state['dtype_policy'].name}

    @staticmethod
    def give(value: dict) -> None:
        GPU_IMPORTS.import_now([KerasState.MODULE])
        module = loaded(KerasState.MODULE)
        if module is None:
            return
        for name, each in value.items():
            if name == 'dtype_policy' and each is not None:
                each = sys.modules['keras'].dtype_policies.get(each)
            module.set_global_attribute(name, each)
