# %%
import sqlite3
shop = sqlite3.connect('shop.db')
shop.execute('create table items (name text, price real)')
shop.executemany('insert into items values (?, ?)', [('tea', 2), ('cake', 3.5)])
shop.commit()
# %%
shop.execute('select sum(price) from items').fetchone()
# %%
import pandas as pd
pd.read_sql('select * from items', shop)
# %%
cursor = shop.execute('select name from items order by name')
cursor.fetchone()
# %%
cursor.fetchone()
# %%
with sqlite3.connect('shop.db') as again:
    print(again.execute('select count(*) from items').fetchone())
