# %%
from decimal import Decimal, getcontext, localcontext, ROUND_DOWN
from fractions import Fraction
getcontext().prec = 6
Decimal(1) / 3
# %%
Decimal(2) / 3
# %%
getcontext().rounding = ROUND_DOWN
# %%
Decimal(2) / 3, +Decimal('1.23456789')
# %%
with localcontext() as exact:
    exact.prec = 30
    print(Decimal(1) / 7)
# %%
Fraction(1, 3) + Fraction(1, 6), getcontext().prec
# %%
import locale
locale.setlocale(locale.LC_ALL, 'C.UTF-8')
# %%
locale.setlocale(locale.LC_ALL), f'{1234567.891:,.2f}'
