# %%
import dataclasses
type Vec = list[float]
type Nested[T: int] = T | list[Nested[T]]
type Later = NotYet
asked = []
def typed(x: asked.append(1) or int) -> Missing:
    pass
@dataclasses.dataclass
class Tree:
    left: Tree | None = None
class Box[T]:
    Inner = int
    size: Inner
    def get(self) -> Inner:
        return 1
# %%
assert Vec.__value__ == list[float] and asked == []
NotYet = Missing = str
# %%
assert Later.__value__ is str and typed.__annotations__ == {'x': int, 'return': str}
assert Nested.__type_params__[0].__bound__ is int
print(Nested.__value__, Vec.__value__, Vec.__module__)
# %%
assert Tree(Tree()).left == Tree() and Tree.__annotations__ == {'left': Tree | None}
assert Box.__annotations__ == {'size': int} and Box.get.__annotations__ == {'return': int}
assert typed.__annotations__['x'] is int and asked == [1]
print(Nested.__value__, dataclasses.fields(Tree)[0].type)
