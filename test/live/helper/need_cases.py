"""Which cells the helper lets run without a GPU, in a real kernel. Prints each wrong answer."""

import importlib.util
import os
import shutil
import sys
import tempfile

from kernel_pair import HELPER, Kernel

# These run in order. Each must be free, succeed, and leave every GPU library unloaded.
FREE = [
    'import os, sys, re, json, math, time, random, collections, datetime, pathlib, logging',
    'import numpy as np\nimport pandas as pd\nimport matplotlib.pyplot as plt\n%matplotlib inline',
    "%config InlineBackend.figure_format = 'retina'",
    "os.makedirs(os.path.join('a', 'b')); sys.path.append('a'); path = pathlib.Path('a')",
    "log = logging.getLogger('x'); words = re.compile('a'); now = datetime.datetime.now()",
    "log.info(words.sub('', str(path / str(now))).translate(str.maketrans('', '')))",
    "random.seed(1); np.random.seed(1); rng = np.random.default_rng(); print(file=sys.stderr)",
    "with open('f.json', 'w') as f: json.dump([time.time(), math.pi], f)",
    "with open('f.json') as f: counts = collections.Counter(json.load(f))",
    "df = pd.DataFrame({'x': rng.random(60), 'y': np.arange(60) % 2, 's': ['a', 'b'] * 30})",
    "df['t'] = pd.date_range('2020', periods=60, tz='UTC'); df['c'] = df.s.astype('category')",
    "df['o'] = [[1]] * 60; groups = df.groupby('s'); df.to_csv('f.csv'); df.loc[3]",
    'df.head()', '_.shape, counts', "groups.x.mean(), pd.read_csv('f.csv').describe()",
    'groups.size(); df.x.apply(lambda x: np.sqrt(x)); df.s.str.upper(); df.t.dt.year',
    "pd.options.display.max_rows = 9; plt.rcParams['font.size'] = 9",
    "fig, ax = plt.subplots(); ax.plot(df.x, label='x'); ax.legend(); plt.show()",
    "fig.savefig('f.png'); fig, ax = plt.subplots(2); fig.colorbar(ax[0].imshow(np.eye(2)))",
    'fig',
    "from PIL import Image\nimage = Image.open('f.png')", 'np.asarray(image.resize((2, 2)))',
    'from IPython.display import display, HTML', "display(HTML('<p>'), image)",
    'from sklearn.linear_model import LogisticRegression\nfrom sklearn.metrics import f1_score\n'
    'from sklearn.ensemble import RandomForestClassifier\nfrom sklearn import pipeline',
    "fits = [each.fit(df[['x']], df.y) for each in\n"
    '        (pipeline.make_pipeline(LogisticRegression()), RandomForestClassifier(3))]',
    "[f1_score(df.y, each.predict(df[['x']])) for each in fits]",
    'import scipy.sparse\nfrom scipy import stats\neye = scipy.sparse.eye(3)',
    'stats.norm.cdf(eye.sum()), stats.ttest_1samp(df.x, 0)',
    'import pyarrow as pa\ntable = pa.table({"x": [1]})', 'table.to_pandas()',
    'import requests, dateutil.parser',
    "requests.Request('GET', 'http://example.org').prepare(), dateutil.parser.parse('2020')",
    'from tqdm import tqdm', 'for i in tqdm(range(2)): pass',
    'from dataclasses import dataclass\nimport enum, functools, typing\n'
    '@dataclass\nclass Config:\n    rate: typing.Optional[float] = 1\n'
    "Pair = collections.namedtuple('Pair', 'a b')\nclass Mode(enum.Enum):\n    A = 1\n"
    '@functools.lru_cache\ndef twice(n): return 2 * n',
    'Config(), Pair(1, 2), Mode.A, twice(2)',
    '%%time\nx = df.x.sum()', '%timeit -n1 -r1 x + 1', '%%capture\nprint(x)', 'history = []',
    'texts = pd.Series(map(str, range(200_000)), dtype=object)', 'texts.head()',
    '%%writefile own.py\ndef plain(): return 1\ndef hidden():\n    import ctypes',
    'def later():\n    import torch\nclass Later:\n    def __len__(self): return later()',
]
# Only the nightly Python has seaborn.
SEABORN = ['import seaborn as sns\nsns.set_theme()', "ax = sns.histplot(df, x='x')", 'ax']

# (what runs first, the cell, a part of its reason or '' for none, what runs afterwards)
CHECKED = [
    ('', 'print(', '', ''),
    ('', 'no_such_name', '', ''),
    ('', 'later()', 'torch through later', ''),
    ('', 'class Child(Later): pass\nlen(Child())', 'torch', ''),
    ('', 'import torch', 'imports torch', ''),
    ('', 'import own', 'imports own', ''),
    ('import own', 'own.plain()', '', ''),
    ('', 'own.hidden()', 'ctypes', ''),
    ("open('colorsys.py', 'w').close(); sys.modules.pop('colorsys', 0); sys.path.insert(0, '.')",
     'import colorsys', 'imports colorsys', "os.remove('colorsys.py')"),
    ('', 'from os import *', 'with *', ''),
    ('', 'from os import system as s\ns("true")', 'system', ''),
    ('', 'from os import environ as e', 'environ', ''),
    ('env = os.environ', 'env', 'environ', ''),
    ('', '!true', 'shell command', ''),
    ('', 'len?', '', ''),
    ('', 'df.head??', '', ''),
    ('', 'Later?', 'torch', ''),
    *(('', code, '', '') for code in (
        'ls', '%ls -l', 'files = !ls *.py', '%pip install "a>=1"', 'pip list', '!nvidia-smi',
        '!git clone x && cd x; tar xf a.tar 2>&1 | tail -1 > log', '!wget "http://a.org/?b&c"')),
    *(('', code, 'shell command', '') for code in (
        '!ls; python a.py', '!ls|python', '!ls & python', '!ls a#b; python', '!ls {later()}',
        '!ls $(python)', '!ls `python`', '!cat <(python)', '!./ls', '!git bisect run python',
        '!tar xf a --to-command=python', '!curl localhost:8000')),
    ('', '%pip list; python', '%pip', ''),
    ('', 'run own.py', '%run', ''),
    ('', 'timeit later()', 'torch', ''),
    ('%alias go python', '%go', '%go', '%unalias go'),
    ('', '%load_ext autoreload\n%autoreload 2', '', '%load_ext autoreload\n%autoreload 2'),
    ('1', '1 + 1', '', ''),
    ("os.utime('own.py', (0, time.time() + 9))", '1 + 1', 'changed file of own', '1'),
    ('', '1 + 1', '', '%autoreload 0'),
    ('', '%run own.py', '%run', ''),
    ('', '%%bash\ntrue', '%bash', ''),
    ('', '%cd {later()}', '%cd', ''),
    ('', '%%time\n!true', 'shell command', ''),
    ('', 'later()\n%time print(', 'could not be checked', ''),
    ('', 'eval("1")', 'eval', ''),
    ('', 'import builtins\nbuiltins.exec("1")', 'exec', ''),
    ('', 'import __main__\n__main__.x', '__main__', ''),
    ('', "df.query('@later()')", 'query', ''),
    ('', "pd.read_pickle('f')", 'read_pickle', ''),
    ('', "np.load('f', allow_pickle=True)", 'allow_pickle', ''),
    ('import joblib', "joblib.load('f')", 'joblib', ''),
    ('', "open('/dev/nvidia0')", '/dev/nvidia0', ''),
    ('cells = pd.DataFrame({"a": [1, later]})', 'cells.head()', 'torch through cells', ''),
    ('df.attrs["a"] = later', 'df', 'torch', 'df.attrs.clear()'),
    ('rows = np.array([(1, later)], dtype="i4,O")', 'rows', 'torch', ''),
    ('pd.DataFrame.patched = later', 'df.patched', 'torch', 'del pd.DataFrame.patched'),
    ('@pd.api.extensions.register_series_accessor("mine")\nclass Mine(Later): pass',
     'df.x.mine', 'torch', 'del pd.Series.mine'),
    ('pd.set_option("display.float_format", lambda x: later())', 'df', 'torch',
     'pd.reset_option("display.float_format")'),
    ('np.set_printoptions(formatter={"all": lambda x: later()})', 'np.eye(2)', 'torch',
     'np.set_printoptions()'),
    ('hook = lambda: x < 0 and later(); get_ipython().events.register("pre_execute", hook)',
     '1', 'event hooks', 'get_ipython().events.unregister("pre_execute", hook)'),
    ('log.addFilter(lambda record: later())', 'log.error(1)', 'torch', 'log.filters.clear()'),
    ('plain = get_ipython().display_formatter.formatters["text/plain"]\n'
     'plain.for_type(complex, lambda *_: later())', '1j', 'formatters', 'plain.pop(complex);'),
    ('class Base:\n    def __init_subclass__(cls): later()', 'class A(Base): pass', 'torch', ''),
    ('import threading; stop = threading.Event()\n'
     'worker = threading.Thread(target=stop.wait); worker.start()',
     'time.sleep(1)', 'is running', ''),
    ('', '!ls', '', 'stop.set(); worker.join()'),
    ('sys.modules["cudf.pandas"] = own', 'df', 'cudf.pandas', 'del sys.modules["cudf.pandas"]'),
    ('import nbos; nbos.exclude("huge"); huge = np.broadcast_to(np.array(None), (10 ** 12,))',
     'huge', 'too many objects', 'del huge'),
    ('', 'df.head()', '', ''),
]

LAZY_CHECKED = [
    ('', 'lazy import torch as postponed', '', ''),
    ('', 'lazy import torch as postponed\npostponed.ones(1)', 'torch', ''),
    ('lazy import torch as postponed', 'postponed.ones(1)', 'torch through postponed', ''),
    ('lazy import statistics as stats', 'stats.mean([1])', '', ''),
    ("os.mkdir('parts'); [open(f'parts/{name}.py', 'w').close() for name in ('__init__', 'gpu')]\n"
     'import parts as whole\nlazy import parts.gpu', 'whole.gpu', 'parts.gpu', ''),
]

CPU_TORCH = [
    'from torchvision import datasets, models, transforms as T\nfrom torch import nn',
    'steps = T.Compose([T.RandomRotation(5), T.RandomCrop(8), T.ToTensor(), T.Normalize(0, 1)])',
    "image.save('a/b/f.png'); photos = datasets.ImageFolder('a', steps)",
    'loader = torch.utils.data.DataLoader(photos); len(photos)',
    't, _label = next(iter(loader)); plt.imshow(torchvision.utils.make_grid(t).permute(1, 2, 0))',
    'class Net(nn.Module):\n    def __init__(self):\n'
    '        super().__init__(); self.a = nn.Linear(8, 1)\n'
    '    def forward(self, t): return nn.functional.relu(self.a(t))\n'
    'net = Net(); small = models.squeezenet1_1()',
    'print(small, net(t), sum(each.numel() for each in net.parameters()), torch.FloatTensor([1]))',
]
TORCH_CHECKED = [
    *(('', code, 'it can reach', '') for code in (
        't.cuda()', 'net.to(0)', 'torch.ones(1, device=0)', 'net(t).sum().backward()',
        "nn.Linear(1, 1, True, 'cuda')", 'nn.DataParallel(net)', 'torch.manual_seed(1)',
        "torch.load('f')", 'torch.optim.SGD(net.parameters())', 'torch.compile(net)',
        't.pin_memory()', 'torch.accelerator.is_available()', 'with torch.device(0): Net()')),
    ("where = torch.device('cuda')", 'print(where)', '', ''),
    ('', 'nn.Linear(1, 1, True, where)', 'cuda', ''),
    ("where = 'cuda:0'", 'nn.Linear(1, 1, True, where)', 'cuda', ''),
    ('move = net.to', 'move(0)', '"to"', ''),
    ('loader.pin_memory = True', 'list(loader)', 'pin_memory', ''),
    ('hook = nn.modules.module.register_module_forward_hook(lambda m, t, out: out.cuda())',
     'net(t)', 'cuda', 'hook.remove()'),
]


def main(kernel: Kernel) -> None:
    def run(code: str, **more: object) -> dict:
        return kernel.execute(code, {'record': 'cell', **more})[0]

    def must_run(code: str, **more: object) -> None:
        if code and (reply := run(code, **more))['status'] != 'ok':
            print(f'{code!r} failed: {reply["evalue"]}')

    def expect(code: str, part: str) -> None:
        answer = kernel.ask('nbos_needs_request', {'code': code, 'onDemand': True})
        if answer['cards'] != bool(part) or part not in answer['reason']:
            print(f'{code!r}: expected {part!r}, found {answer["reason"]!r}')
        if not part and kernel.ask('nbos_needs_request', {'code': code})['cards']:
            print(f'{code!r}: takes a GPU only with %%gpus 0')

    def run_free(cells: list) -> None:
        for code in cells:
            expect(code, '')
            must_run(code, onDemand=True)

    def check(cases: list) -> None:
        for before, code, part, after in cases:
            must_run(before)
            expect(code, part)
            must_run(after)

    run_free(FREE + (SEABORN if importlib.util.find_spec('seaborn') else []))
    must_run("assert not {'torch', 'jax', 'tensorflow', 'cupy', 'numba'} & set(sys.modules)")
    check(CHECKED + LAZY_CHECKED * (sys.version_info >= (3, 15)))
    # The check cannot see that this call unpickles, and so imports a GPU library.
    must_run("open('f.npy', 'wb').write(b'ctorch\\nzeros\\n.')")
    code = "try: np.load('f.npy', None, True)\nexcept Exception: pass"
    expect(code, '')
    if run(code, onDemand=True).get('ename') != 'GpuNeeded':
        print('a hidden import of torch was not stopped')
    expect(code, 'when it last ran')
    # This build has no CUDA. Asking for it shall fail, by a patch that is not the user's code.
    must_run("import torch, torchvision\nexec('torch.cuda.is_available = abs')")
    run_free(CPU_TORCH)
    check(TORCH_CHECKED)


with tempfile.TemporaryDirectory() as home:
    os.mkdir(work := os.path.join(home, 'work'))
    # A site may have left the recorder of cells in place. Its hooks and thread must not count.
    os.makedirs(startup := os.path.join(home, 'ipython/profile_default/startup'))
    shutil.copy(os.path.join(HELPER, '../../traces/recorder/record_cells.py'), startup)
    started = Kernel(home, home, work)
    try:
        main(started.ready())
    finally:
        started.stop()
