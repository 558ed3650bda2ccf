"""statsmodels: models that were made from a formula."""

from typing import Any

from ..pickling.calls import with_attributes
from ..support import reduces


@reduces('statsmodels.base.data.ModelData')
def reduce_model_data(pickler: Any, data: Any) -> tuple:
    """Saves the attributes directly, because statsmodels' own pickle evaluates the formula again.

    The data frame may have changed since the fit. Transforms such as `center(x)` or `C(k)` would
    then learn other parameters, which changes every prediction.
    """
    return with_attributes(data)
