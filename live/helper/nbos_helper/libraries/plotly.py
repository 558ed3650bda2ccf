"""Plotly: figures and their traces."""

import sys
from typing import Any

from ..pickling.calls import with_attributes
from ..support import reduces


@reduces('plotly.basedatatypes.BaseFigure', 'plotly.basedatatypes.BasePlotlyType')
def reduce_plotly_object(pickler: Any, obj: object) -> tuple:
    """Plotly's own pickle turns arrays into text, and detaches traces from their figure."""
    return with_attributes(obj)


@reduces('_plotly_utils.basevalidators.BaseValidator')
def reduce_plotly_validator(pickler: Any, validator: Any) -> Any:
    """Figures share Plotly's cached validators, which must not join them into one unit."""
    cache = getattr(sys.modules.get('plotly.validator_cache'), 'ValidatorCache', None)
    key = validator.parent_name, validator.plotly_name
    if getattr(cache, '_cache', {}).get(key) is validator:
        pickler.run.frozen.add(id(validator))
        return cache.get_validator, key
    pickler.run.frozen.update(map(id, vars(validator).values()))
    return NotImplemented
