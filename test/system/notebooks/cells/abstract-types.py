# %%
from abc import ABC, abstractmethod
from functools import partial, singledispatch, total_ordering
from typing import Generic, Protocol, TypeVar
# %%
class Shape(ABC):
    shapes = []
    def __init_subclass__(cls, **options):
        super().__init_subclass__(**options)
        Shape.shapes.append(cls.__name__)
    @abstractmethod
    def area(self): ...
class Square(Shape):
    __slots__ = ('side',)
    def __init__(self, side):
        self.side = side
    def area(self):
        return self.side ** 2
Shape.shapes
# %%
square = Square(3)
square.area(), Shape.shapes
# %%
@singledispatch
def describe(thing):
    return 'thing'
@describe.register
def _(thing: int):
    return 'number'
# %%
describe(1), describe('a')
# %%
describe.register(Square, lambda thing: f'square of {thing.area()}')
describe(square)
# %%
Item = TypeVar('Item')
class Stack(Generic[Item]):
    def __init__(self):
        self.items = []
    @property
    def top(self):
        return self.items[-1]
numbers = Stack[int]()
numbers.items.append(4)
numbers.top
# %%
Stack.size = property(lambda self: len(self.items))
numbers.size, describe(square)
# %%
Shape()
