# %%
from dataclasses import asdict, dataclass, field, replace
from enum import Enum, auto
from typing import NamedTuple
# %%
class Size(Enum):
    SMALL = auto()
    LARGE = auto()
@dataclass(order=True, frozen=True)
class Cup:
    size: Size = field(compare=False)
    price: float
    tags: tuple = ()
cup = Cup(Size.SMALL, 2.5)
cup
# %%
sorted([cup, Cup(Size.LARGE, 1.5)])
# %%
replace(cup, price=3), asdict(cup), cup.size is Size.SMALL
# %%
cup.price = 4
# %%
class Point(NamedTuple):
    x: int
    y: int = 0
Point(1), {Point(1): 'one'}[Point(1, 0)]
# %%
Size['LARGE'], list(Size), hash(cup) == hash(replace(cup))
