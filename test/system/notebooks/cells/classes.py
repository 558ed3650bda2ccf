# %%
class Account:
    rate = 0.01
    def __init__(self, owner, balance=0):
        self.owner, self.balance = owner, balance
    def __repr__(self):
        return f'<{self.owner}: {self.balance:.2f}>'
ann = Account('Ann', 100)
ann
# %%
def pay_interest(self):
    self.balance *= 1 + type(self).rate
    return self
Account.pay_interest = pay_interest
ann.pay_interest()
# %%
Account.rate = 0.1
ann.pay_interest()
# %%
class Account(Account):
    def __repr__(self):
        return super().__repr__().upper()
bob = Account('Bob', 5)
ann, bob, isinstance(bob, type(ann)), isinstance(ann, Account)
# %%
ann.__class__ = Account
ann
# %%
Account.__mro__
# %%
%%timeit -n 2 -r 1
ann.pay_interest()
# %%
del Account
type(bob)('Eve')
