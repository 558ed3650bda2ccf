# %%
import csv
import io
rows = csv.reader(io.StringIO('name,age\nAnn,31\nBob,27\nEve,45\n'))
header = next(rows)
header
# %%
next(rows)
# %%
[dict(zip(header, row)) for row in rows]
# %%
table = csv.DictReader(io.StringIO('name;age\nAnn;31\nBob;27\n'), delimiter=';')
next(table)
# %%
next(table)['age'], table.fieldnames
# %%
csv.register_dialect('pipes', delimiter='|')
# %%
list(csv.reader(['a|b'], 'pipes'))
# %%
out = io.StringIO()
writer = csv.writer(out)
writer.writerow(['x', 1.5])
# %%
writer.writerow(['y', 2])
out.getvalue()
