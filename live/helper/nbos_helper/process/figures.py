"""Figures that pyplot has open from one cell to the next: `plt.gcf()` and their numbers."""

import sys
from typing import Any

from ..naming import loaded
from ..support import place


def figure_managers() -> dict[int, Any]:
    helpers = loaded('matplotlib._pylab_helpers')
    return {} if helpers is None else dict(helpers.Gcf.figs)


def close_figures_except(kept: dict[int, Any]) -> None:
    for number in figure_managers().keys() - kept.keys():
        sys.modules['matplotlib.pyplot'].close(number)


@place('open figures')
class OpenFigures:
    """number → figure, the current one last."""

    # Once there were some, none are told of too.
    had = False

    @staticmethod
    def take():
        found = {number: manager.canvas.figure for number, manager in figure_managers().items()}
        OpenFigures.had |= bool(found)
        return {'': None, **found} if OpenFigures.had else {}

    @staticmethod
    def give(value):
        OpenFigures.had = True
        import matplotlib.pyplot as plt

        shown = sys.modules['matplotlib._pylab_helpers'].Gcf
        # A figure that was pickled while it was open has opened itself, with a number of its own.
        managers = {id(each.canvas.figure): each for each in shown.figs.values()}
        wanted = {number: figure for number, figure in value.items() if figure is not None}
        shown.figs.clear()
        for number, figure in wanted.items():
            manager = managers.get(id(figure))
            if manager is None:
                backend = plt._get_backend_mod()
                manager = backend.new_figure_manager_given_figure(number, figure)
            manager.num = number
            shown.figs[number] = manager
        inline = loaded('matplotlib_inline.backend_inline')
        if inline is not None:
            # The next cell shall not show them as new ones.
            inline.show._to_draw, inline.show._draw_called = [], False
