# case: objects that a `with` block has closed
# libraries: pandas pyarrow duckdb PIL imageio requests joblib rich safetensors
# loaded: pandas pyarrow.parquet PIL.Image imageio.v2 requests joblib rich.progress
import io, duckdb, imageio.v2, joblib, numpy as np, pandas as pd, pyarrow as pa, requests
import pyarrow.parquet, rich.console, rich.progress, safetensors.numpy
from PIL import Image
frame = pd.DataFrame({'a': [1, 2]}); table = pa.table(frame)
frame.to_csv('a.csv'); frame.to_json('a.json', orient='records', lines=True)
with pd.read_csv('a.csv', chunksize=1) as chunks: next(chunks)
used_up = pd.read_csv('a.csv', chunksize=1); list(used_up)
with pd.read_json('a.json', lines=True, chunksize=1) as records: list(records)
with pa.parquet.ParquetWriter('a.pq', table.schema) as parquet: parquet.write_table(table)
with pa.parquet.ParquetFile('a.pq') as columns: columns.read()
with pa.OSFile('a.arrow', 'wb') as sink: sink.write(b'a')
with pa.memory_map('a.arrow') as source: pass
np.savez('a.npz', a=[1])
with np.load('a.npz') as arrays, np.errstate(all='ignore') as errors: pass
with np.nditer(np.ones(1)) as walk: list(walk)
with duckdb.connect() as database: pass
with imageio.v2.get_writer('a.gif') as film: film.append_data(np.zeros((2, 2), 'uint8'))
with imageio.v2.get_reader('a.gif') as frames: frames.get_data(0)
Image.new('L', (3, 2), 7).save('a.png')
with Image.open('a.png') as unread, Image.open('a.png') as image: image.load()
with requests.Session() as session, joblib.Parallel(1) as parallel: parallel([joblib.delayed(abs)(1)])
with rich.progress.Progress(console=rich.console.Console(file=io.StringIO())) as progress: progress.add_task('a')
# Like the widget that a display has in a notebook, a generator cannot be saved.
progress.live.ipy_widget = (each for each in 'a')
safetensors.numpy.save_file({'a': np.ones(1)}, 'a.st')
with safetensors.safe_open('a.st', 'np') as weights: weights.get_tensor('a')
# %%
print(arrays.files, parquet.is_open, sink.closed, source.closed)
print(unread.size, image.getpixel((0, 0)), progress.tasks[0].description, list(used_up))
arrays.close(); parquet.close(); database.close(); chunks.close()
# %%
for use in (lambda: database.sql('select 1'), lambda: sink.write(b'')):
    try: use()
    except Exception as error: print(type(error).__name__)

# case: pages of a PDF after their block
# classes: matplotlib.backends.backend_pdf.PdfPages
# runs: nightly
import matplotlib.pyplot as plt
from matplotlib.backends.backend_pdf import PdfPages
with PdfPages('a.pdf') as pdf: pdf.savefig(plt.figure()); plt.close()
# %%
pdf.close()
# %%
print(open('a.pdf', 'rb').read(4))
