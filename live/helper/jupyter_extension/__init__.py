"""The Jupyter Server extension of NotebookOS, for a server whose kernels run on a gateway.

`nbos extension install` copies this package, as `nbos_jupyter`, into Jupyter's Python.
"""

from __future__ import annotations

from typing import Any


def _jupyter_server_extension_points() -> list[dict[str, str]]:
    return [{'module': __name__}]


def _load_jupyter_server_extension(app: Any) -> None:
    if not app.gateway_config.gateway_enabled:
        return
    from .gateway import Gateway
    from .handlers import ForwardingHandler, SavingHandler
    from .kernel_socket import BinaryKernelConnection
    from .page_updates import PageUpdatesHandler

    settings = app.web_app.settings
    settings['nbos_gateway'] = Gateway()
    settings['kernel_websocket_connection_class'] = BinaryKernelConnection
    settings.setdefault('page_config_data', {})['nbosForwards'] = True
    app.web_app.add_handlers('.*', [
        (rf'{app.base_url}nbos/(me|jobs(?:/[\w/]+)?)', ForwardingHandler),
        (rf'{app.base_url}nbos/updates', PageUpdatesHandler),
        (rf'{app.base_url}api/contents(?P<path>/.+\.ipynb)', SavingHandler),
    ])
