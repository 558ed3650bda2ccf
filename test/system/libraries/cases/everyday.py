# loaded: pydantic yaml tqdm.auto joblib

# case: pydantic models
# classes: pydantic.BaseModel pydantic.TypeAdapter pydantic.SecretStr
import pydantic
class Run(pydantic.BaseModel, validate_assignment=True):
    rate: float = pydantic.Field(0.1, gt=0)
    tags: list[str] = []
    _steps: int = 0
    @pydantic.field_validator('tags')
    @classmethod
    def lower(cls, tags):
        return [tag.lower() for tag in tags]
run, runs, word = Run(), pydantic.TypeAdapter(list[Run]), pydantic.SecretStr('word')
# %%
run.tags, run._steps = ['A'], 3
# %%
try:
    run.rate = -1
except pydantic.ValidationError as error:
    print(error.error_count())
print(run.model_dump_json(exclude_unset=True), run._steps, word.get_secret_value())
print(isinstance(runs.validate_python([{'tags': ['B']}])[0], Run))

# case: YAML tags
# runs: nightly
# classes: yaml.YAMLObject
import yaml
class Step(yaml.YAMLObject):
    yaml_tag, yaml_loader = '!step', yaml.SafeLoader
step = yaml.safe_load('!step {size: 1}')
# %%
step.size += 1
yaml.SafeLoader.add_constructor('!twice', lambda loader, node: 2 * int(node.value))
# %%
print(yaml.dump(step), yaml.safe_load('!twice 4'), isinstance(yaml.safe_load('!step {}'), Step))

# case: progress bar
# classes: tqdm.tqdm
import io
from tqdm import tqdm
bar = tqdm(total=10, file=io.StringIO())
# %%
bar.update(3)
bar.set_postfix(loss=0.5, refresh=False)
# %%
bar.update(2)
print(bar.n, bar.total, bar.postfix)
bar.close()

# case: cached and parallel calls
# classes: joblib.Memory joblib.Parallel
import joblib, math
memory, parallel = joblib.Memory('cache', verbose=0), joblib.Parallel(n_jobs=2, backend='threading')
cached = memory.cache(math.factorial)
# %%
print(cached(5), parallel(joblib.delayed(abs)(at) for at in (-1, -2)))
# %%
print(cached.check_call_in_cache(5), parallel(joblib.delayed(abs)(at) for at in (-3, -4)))

# case: functions of `scipy.special`
# libraries: scipy
import multiprocessing
from scipy.special import erf, expit
# %%
activations = {'sigmoid': expit}
# %%
print(activations['sigmoid'](0), erf(0), activations['sigmoid'] is expit)

# case: variables that refer to the library's global objects
# libraries: matplotlib
import matplotlib
from matplotlib import colormaps as maps
# %%
gray = maps['gray']
# %%
print(maps is matplotlib.colormaps)

# case: responses that have been read, and their session
# classes: requests.Response httpx2.Response urllib3.PoolManager urllib3.HTTPResponse
import http.server, httpx2, requests, threading, types, urllib3
manager = urllib3.PoolManager()
plain = types.SimpleNamespace(get=lambda url: manager.request('GET', url))
session = requests.Session(); session.trust_env = False
def get(client=session, **options):
    class Hello(http.server.BaseHTTPRequestHandler):
        def log_message(*_): pass
        def do_GET(self): self.send_response(200); self.end_headers(); self.wfile.write(b'[1, 2]')
    with http.server.HTTPServer(('127.0.0.1', 0), Hello) as server:
        thread = threading.Thread(target=server.handle_request); thread.start()
        response = client.get(f'http://127.0.0.1:{server.server_port}', **options)
        thread.join()
        return response
whole, other, low = get(), get(httpx2, trust_env=False), get(plain)
# %%
with get(stream=True) as streamed: pieces = list(streamed.iter_content(4))
# %%
print(other.json(), get().ok, whole.json(), whole.status_code, streamed.ok, pieces)
print(low.data, get(plain).status, whole.connection is session.adapters['http://'])
print(whole.raw.status, whole.raw.closed, streamed.raw.read(decode_content=True))

# case: an idle connection pool opens its connection again
# classes: urllib3.HTTPConnectionPool urllib3.HTTPSConnectionPool
import socket, urllib3
pool = urllib3.HTTPConnectionPool('127.0.0.1', 1, maxsize=2, block=True, headers={'X': '1'})
secure, closed = urllib3.HTTPSConnectionPool('127.0.0.1', 1), urllib3.HTTPConnectionPool('a')
def leave_idle_connection(pool):
    connection = pool._get_conn()
    connection.sock, other = socket.socketpair()
    other.close()
    pool._put_conn(connection)
leave_idle_connection(pool); leave_idle_connection(secure); closed.close()
# %%
print(pool.headers, closed.pool, type(secure._get_conn(0)).__name__)
# %%
print([pool._get_conn(0).sock for _ in range(2)], pool.pool.empty())

# case: a streamed response that is not read yet
# classes: requests.Response
# pins: still being read
import io, requests
response = requests.Response(); response.raw = io.BytesIO(b'body')
# %%
print(response.raw.tell())
# %%
print(response.content)

# case: a client of OpenAI's API
# classes: openai.OpenAI openai.AsyncOpenAI
import http.server, json, openai, threading
client = openai.OpenAI(api_key='dummy', max_retries=0, default_headers={'x-mine': '1'})
later, closed = openai.AsyncOpenAI(api_key='dummy', timeout=7), openai.OpenAI(api_key='dummy')
closed.close()
def ask():
    class Echo(http.server.BaseHTTPRequestHandler):
        def log_message(*_): pass
        def do_GET(self):
            self.send_response(200); self.send_header('content-type', 'application/json'); self.end_headers()
            self.wfile.write(json.dumps({'id': self.headers['authorization'] + self.headers['x-mine']}).encode())
    with http.server.HTTPServer(('127.0.0.1', 0), Echo) as server:
        thread = threading.Thread(target=server.handle_request); thread.start()
        model = client.with_options(base_url=f'http://127.0.0.1:{server.server_port}').models.retrieve('m')
        thread.join()
        return model
# %%
first = ask()
# %%
print(first.id, ask().id, later.timeout, later.is_closed(), closed.is_closed())
