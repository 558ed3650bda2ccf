# loaded: pyarrow pyarrow.compute pyarrow.dataset pyarrow.parquet polars duckdb

# case: Arrow tables
# classes: pyarrow.Table pyarrow.RecordBatch pyarrow.ChunkedArray pyarrow.Schema
import pyarrow as pa
schema = pa.schema([('x', pa.int32()), ('name', pa.string())], {'unit': 'm'})
batch = pa.record_batch([[1, 2], ['a', None]], schema=schema)
table = pa.Table.from_batches([batch, batch])
# %%
column = pa.compute.multiply(table['x'], 2)
table = table.append_column('y', column).slice(1)
# %%
print(table.to_pydict(), column.num_chunks, table.schema.metadata, batch.schema == schema)

# case: Parquet data set
# runs: nightly
# classes: pyarrow.dataset.FileSystemDataset pyarrow.compute.Expression pyarrow.DictionaryArray
import pyarrow as pa, pyarrow.dataset, pyarrow.parquet
names = pa.array(['a', 'b', 'a']).dictionary_encode()
pa.parquet.write_table(pa.table({'x': [1, 2, 3], 'name': names}), 'a.parquet')
data, wanted = pa.dataset.dataset('a.parquet'), pa.compute.field('x') > 1
# %%
wanted &= pa.compute.field('x') < 3
# %%
print(data.to_table(filter=wanted).to_pydict(), names.indices.to_pylist())

# case: Polars frames
# classes: polars.DataFrame polars.Series polars.LazyFrame polars.Expr
import polars as pl
series = pl.Series('x', [1.0, 2.0, None])
frame = pl.DataFrame({'kind': pl.Series(['a', 'b', 'a'], dtype=pl.Categorical), 'x': series})
total = pl.col('x').sum()
# %%
series[2], frame[0, 'x'] = 5, 7
lazy = frame.lazy().group_by('kind', maintain_order=True).agg(total)
# %%
print(lazy.collect(), series.to_list(), frame.schema)

# case: large Polars frames of every type, with nulls, slices and chunks
# libraries: polars
import hashlib, polars as pl
n = pl.col('n')
text = pl.format('a text longer than a view {}', n)
full = pl.select(n=pl.int_range(40_000)).with_columns(
    *(n.cast(kind, strict=False).alias(str(kind)) for kind in (
        pl.Int16, pl.UInt32, pl.Int128, pl.Float32, pl.Date, pl.Time, pl.Duration('ms'),
        pl.Datetime('us', 'UTC'), pl.Decimal(12, 2), pl.String)),
    (n / 7).alias(''), text=text, raw=text.cast(pl.Binary), even=n % 2 == 0, nothing=None,
    kind=(n % 5).cast(pl.String).cast(pl.Categorical), words=text.str.split(' '),
    pair=pl.concat_list(n, -n).list.to_array(2), record=pl.struct(n, text.alias('t'), b=n % 3 == 0))
holes = full.select(pl.when(n % 11 > 0).then(pl.all()).name.keep())
frames = [full, holes, full[3:], holes[13:-5], holes[16:], holes.sort('n', descending=True),
          pl.concat([holes[5:], full.filter(n % 3 == 0)], rechunk=False)]
flags = pl.select(pl.int_range(900_000) % 3 == 0).to_series()[5:]
# %%
full[20_000, 'Float32'] = -1
# %%
for frame in frames:
    print(frame.schema, frame['n'].flags, frame['n'].n_chunks(), flags.arg_true().sum())
    print([hashlib.md5(repr(each.to_physical().to_list()).encode()).hexdigest()
           for each in frame.cast({'kind': pl.String})])

# case: Polars SQL contexts
# classes: polars.SQLContext
import polars as pl
frame = pl.DataFrame({'x': [1, 2, 3]})
context = pl.SQLContext({'t': frame, 'T': frame * 2, 'a "b"': frame.lazy(), 'none': None}, eager=True)
with pl.SQLContext(outer=frame) as ended:
    ended.register('inner', frame)
# %%
context.execute('create table large as select x from t where x > 1')
# %%
print(context.tables(), context.execute('select * from large join "T" using (x)').rows())
print(ended.tables(), ended.execute('select sum(x) from "outer"').collect().item())

# case: `SQLContext` created with `allow_file_writes=False`
# libraries: polars
# pins: restricted file access
import polars as pl
# %%
context = pl.SQLContext(allow_file_writes=False)
# %%
print(context.tables())

# case: SQLite connection that pandas wrote dates to
# libraries: pandas
import pandas as pd, sqlite3
connection = sqlite3.connect(':memory:')
frame = pd.DataFrame({'day': pd.to_datetime(['2020-01-02'])})
# %%
frame.to_sql('days', connection)
# %%
frame.to_sql('days', connection, if_exists='append')
print(connection.execute('select day from days').fetchall())

# case: SQLite connections keep their mode and pragmas
# classes: sqlite3.Connection
import sqlite3
writer = sqlite3.connect('a b.db', timeout=0.25)
writer.executescript('''pragma foreign_keys = on; pragma case_sensitive_like = on;
    create table a(id primary key); create table b(id references a on delete cascade);
    insert into a values (1); insert into b values (1)''');
reader, asker = sqlite3.connect('file:a b.db?mode=ro', uri=True), sqlite3.connect('a b.db')
asker.execute('pragma query_only = on');
# %%
writer.executescript('delete from a');
# %%
print(writer.execute("select count(*), 'a' like 'A' from b").fetchall())
print(writer.execute('pragma busy_timeout').fetchall())
for each in reader, asker:
    try: each.execute('drop table b')
    except sqlite3.OperationalError as error: print(error)

# case: DuckDB connection
# classes: duckdb.DuckDBPyConnection duckdb.DuckDBPyRelation
# pins: duckdb.DuckDBPyConnection
import duckdb
connection = duckdb.connect()
connection.sql('create table t as select 1 as x')
rows = connection.table('t')
# %%
connection.sql('insert into t values (2)')
# %%
print(rows.sum('x').fetchall())
