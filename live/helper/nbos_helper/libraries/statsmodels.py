"""statsmodels: models that were made from a formula."""

from typing import Any

from ..pickling.calls import with_attributes
from ..support import reduces


@reduces('statsmodels.base.data.ModelData')
def reduce_model_data(pickler: Any, data: Any) -> tuple:
    """Its own pickle evaluates the formula again, on a frame that may have changed since the fit.

    What `center(x)` or `C(k)` has learnt would then differ, and with it every prediction.
    """
    return with_attributes(data)
