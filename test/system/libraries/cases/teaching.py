# The steps of each library's first tutorial, with local files where it downloads.

# case: metrics of evaluate
# classes: evaluate.EvaluationModule evaluate.CombinedEvaluations
# runs: nightly
# loaded: evaluate
# env: HF_HOME=hf
import evaluate, json, pathlib
for name, comparison in ('hits', '=='), ('misses', '!='):
    pathlib.Path(name).mkdir()
    pathlib.Path(name, name + '.py').write_text(f"""import datasets
import evaluate
class Count(evaluate.Metric):
    def _info(self):
        features = datasets.Features(dict.fromkeys(['predictions', 'references'], datasets.Value('int64')))
        return evaluate.MetricInfo(description='Counts.', citation='', features=features)
    def _compute(self, predictions, references):
        return dict({name}=sum(a {comparison} b for a, b in zip(predictions, references)))
""")
metric = evaluate.load('hits')
# %%
print(metric.description, metric.features, metric.compute(references=[0, 1, 0], predictions=[1, 1, 0]))
# %%
for reference, prediction in (0, 1), (1, 1):
    metric.add(references=reference, predictions=prediction)
print(metric.compute())
both = evaluate.combine(['hits', 'misses'])
# %%
for references, predictions in ([0, 1], [1, 1]), ([0, 1], [0, 1]):
    both.add_batch(references=references, predictions=predictions)
scores = both.compute()
# %%
saved = evaluate.save('results/', experiment='first', **scores)
print(json.loads(saved.read_text())['hits'], both.compute(references=[1], predictions=[0]), metric.seed > -1)

# case: finished metric
# classes: evaluate.EvaluationModule
# loaded: evaluate
# env: HF_HOME=hf
import datasets, evaluate
class Total(evaluate.Metric):
    def _info(self):
        features = datasets.Features({'predictions': datasets.Value('int64')})
        return evaluate.MetricInfo(description='', citation='', features=features)
    def _compute(self, predictions):
        return sum(predictions)
metric = Total()
# %%
print(metric.compute(predictions=[1, 2]))
# %%
print(metric.compute(predictions=[3]))

# case: metric between `add` and `compute`
# classes: evaluate.EvaluationModule
# pins: metric
# loaded: evaluate
# env: HF_HOME=hf
import datasets, evaluate
class Total(evaluate.Metric):
    def _info(self):
        features = datasets.Features({'predictions': datasets.Value('int64')})
        return evaluate.MetricInfo(description='', citation='', features=features)
    def _compute(self, predictions):
        return sum(predictions)
metric = Total()
# %%
metric.add(predictions=2)
# %%
metric.add(predictions=3)
print(metric.compute())

# case: released file locks
# classes: filelock.FileLock filelock.SoftFileLock
import filelock
lock = filelock.FileLock('a.lock', timeout=0, mode=0o600)
soft, single = filelock.SoftFileLock('b.lock', thread_local=False), filelock.FileLock('c.lock', is_singleton=True)
with lock, soft, single: pass
# %%
lock.timeout = 0.01
with lock, lock: print(lock.lock_counter, oct(lock.mode), soft.is_thread_local(), single.has_explicit_mode)
# %%
with lock, soft:
    try: filelock.FileLock('a.lock').acquire(blocking=False)
    except filelock.Timeout: print('taken', lock.timeout, filelock.FileLock('c.lock', is_singleton=True) is single)

# case: file lock that is held
# classes: filelock.FileLock
# pins: file lock
import filelock
lock = filelock.FileLock('a.lock', thread_local=False)
# %%
lock.acquire();
# %%
print(lock.is_locked, lock.release(), lock.is_locked)

# case: encodings of tiktoken
# classes: tiktoken.Encoding
import pathlib, sys
# A plugin takes the place of the encoding that tiktoken would download.
pathlib.Path('site-packages/tiktoken_ext').mkdir(parents=True)
pathlib.Path('site-packages/tiktoken_ext/letters.py').write_text("""
ranks = {**{bytes([each]): each for each in range(256)}, b'he': 256, b'll': 257, b'hell': 258}
ENCODING_CONSTRUCTORS = {'letters': lambda: dict(
    name='letters', pat_str=' ?[a-z]+|.', mergeable_ranks=ranks, special_tokens={'<|endoftext|>': 259})}
""")
sys.path.append(str(pathlib.Path('site-packages').resolve()))
import tiktoken
encoding = tiktoken.get_encoding('letters')
tokens = encoding.encode('hello world')
# A new process may be unable to download the encoding again.
pathlib.Path('site-packages/tiktoken_ext/letters.py').unlink()
# %%
extended = tiktoken.Encoding(
    'chat', pat_str=encoding._pat_str, mergeable_ranks=encoding._mergeable_ranks,
    special_tokens={**encoding._special_tokens, '<|start|>': 260})
print(encoding.decode(tokens), encoding.encode('he<|endoftext|>', allowed_special='all'), encoding.special_tokens_set)
# %%
print(extended.encode('<|start|>hello', allowed_special='all'), encoding.encode_batch(['he', 'll']))
print(tiktoken.get_encoding('letters') is encoding, tiktoken.encoding_name_for_model('gpt2'))

# case: summary of torchinfo
# classes: torchinfo.ModelStatistics
# loaded: torch
import torch
from torchinfo import summary
torch.manual_seed(0)
model = torch.nn.Sequential(torch.nn.Conv2d(1, 2, 3), torch.nn.Flatten(), torch.nn.Sequential(torch.nn.Linear(8, 3)))
summary(model, input_size=(16, 1, 4, 4))
# %%
statistics = summary(model, (1, 1, 4, 4), col_names=['kernel_size', 'output_size', 'num_params'], verbose=0)
# %%
print(statistics, statistics.total_params, statistics.summary_list[0].module is model, torch.rand(1))

# case: options parsed by `tyro.cli`
# libraries: tyro
import dataclasses, typing, tyro
from tyro.conf import Positional
def greet(name: str, times: int = 1) -> str:
    return name * times
@dataclasses.dataclass
class Options:
    data: Positional[str] = 'digits'
    rate: float = 0.1
    optimizer: typing.Literal['adam', 'sgd'] = 'adam'
    track: tyro.conf.FlagConversionOff[bool] = False
print(tyro.cli(greet, args=['--name', 'a', '--times', '2']))
# %%
options = tyro.cli(Options, args=['faces', '--rate', '0.5'])
# %%
print(options, tyro.cli(Options, default=options, args=['words', '--optimizer', 'sgd', '--track', 'True']))

# case: first chapter of fastbook
# classes: fastai.learner.Learner fastai.data.core.DataLoaders graphviz.Source
# libraries: fastbook
# runs: nightly
# env: NBOS_TEST_WIDGETS=1
import fastbook
fastbook.setup_book()
from fastbook import *
from fastai.vision.all import *
# %%
path = Path('pets'); path.mkdir()
for at in range(10):
    Image.fromarray(np.random.randint(0, 255, (40, 40, 3), 'uint8')).save(path/f'{"Cd"[at % 2]}{at}.png')
def is_cat(name): return name[0].isupper()
dls = ImageDataLoaders.from_name_func(
    path, get_image_files_sorted(path), valid_pct=0.2, seed=42, label_func=is_cat, item_tfms=Resize(32), bs=4)
learn = vision_learner(dls, resnet18, pretrained=False, metrics=error_rate)
learn.fine_tune(1)
# %%
image, diagram = PILImage.create(path/'C0.png'), gv('inputs->model->results')
print(learn.predict(image), learn.recorder.values)
# %%
learn.fit_one_cycle(1)
print(learn.predict(image), diagram.source, torch.rand(1), np.get_printoptions()['linewidth'], plt.rcParams['font.size'])

# case: patterns of regex
# classes: regex.Pattern
import regex
words = regex.compile(r'(?P<word>\p{L}+)(?:\s+(?P<word>\p{L}+))*')
named = regex.compile(r'(?:\L<kinds>){e<=1}', kinds=['fox', 'hen'])
# %%
print(words.match('red fox').captures('word'), regex.findall(r'\d\d', '123', overlapped=True))
regex.DEFAULT_VERSION = regex.VERSION1
# %%
print(named.search('a fix')[0], regex.sub(r'[[a-z]--[aeiou]]', '.', 'hen'), regex.DEFAULT_VERSION)

# case: highlighting with Pygments
# classes: pygments.lexers.python.PythonLexer pygments.formatters.html.HtmlFormatter
from pygments import highlight
from pygments.formatters import HtmlFormatter
from pygments.lexers import get_lexer_by_name
lexer, formatter = get_lexer_by_name('python', stripall=True), HtmlFormatter(style='monokai')
# %%
print(highlight('print(1)', lexer, formatter))
sql = get_lexer_by_name('sql')
# %%
print(highlight('select 1', sql, formatter), highlight('x = 1', lexer, formatter))
print(formatter.get_style_defs('.a')[:200])
