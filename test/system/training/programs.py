"""Random training programs, cut into cells. Each cell prints a hash of all bits that matter."""

START = '''
import copy, gc, hashlib, random, sys
import numpy as np, torch
from torch import nn
from torch.utils.checkpoint import checkpoint
optimizers = sys.modules["torch.optim.optimizer"]
def seed_everything(seed, strict):
    random.seed(seed); np.random.seed(seed); torch.manual_seed(seed)
    torch.use_deterministic_algorithms(strict)
    torch.backends.cudnn.benchmark = not strict
class Net(nn.Module):
    def __init__(self, saves_memory):
        super().__init__()
        self.saves_memory = saves_memory
        self.body = nn.Sequential(nn.Linear(4, 8), nn.BatchNorm1d(8), nn.Tanh(), nn.Dropout(0.2))
        self.head = nn.Linear(8, 1)
    def forward(self, x):
        if self.saves_memory:
            return self.head(checkpoint(self.body, x, use_reentrant=False))
        return self.head(self.body(x))
def batch():
    x = torch.randn(6, 4) + random.random() + float(np.random.rand())
    return x, x.sum(1, keepdim=True)
def step():
    x, y = batch()
    opt.zero_grad()
    loss = (net(x) - y).pow(2).mean()
    loss.backward()
    nn.utils.clip_grad_norm_(net.parameters(), 1.0)
    opt.step()
    return loss
def scaled(factor):
    def hook(*given):
        calls.append(factor)
        return given[-1] * factor
    return hook
def bits():
    gc.collect()
    tensors = [*net.state_dict().values(), *kept, torch.get_rng_state()]
    tensors += [p.grad for p in net.parameters() if p.grad is not None]
    tensors += [v for state in opt.state.values() for v in state.values() if torch.is_tensor(v)]
    digest = hashlib.sha256(b''.join(t.detach().numpy().tobytes() for t in tensors))
    return (digest.hexdigest()[:16], len(calls), sum(calls), net.training,
            [float(group['lr']) for group in opt.param_groups], [h.id for h in handles],
            torch.are_deterministic_algorithms_enabled(), torch.backends.cudnn.benchmark,
            torch.get_float32_matmul_precision(), torch.is_anomaly_enabled())
calls, handles, kept = [], [], []
seed_everything({seed}, {flag})
gc.set_threshold({allocations})
'''
SEQUENTIAL = 'net = nn.Sequential({}, nn.ReLU(), nn.Linear(8, 1))'.format
MODELS = [
    'net = Net(False)',
    'net = Net(True)',
    SEQUENTIAL('nn.Linear(4, 8), nn.BatchNorm1d(8)'),
    SEQUENTIAL('nn.Linear(4, 600), nn.Tanh(), nn.Linear(600, 8)'),
    SEQUENTIAL('nn.utils.parametrizations.weight_norm(nn.Linear(4, 8))'),
    SEQUENTIAL('nn.utils.weight_norm(nn.Linear(4, 8))'),
    SEQUENTIAL('nn.utils.parametrizations.spectral_norm(nn.Linear(4, 8))'),
    SEQUENTIAL('nn.LazyLinear(8)') + '; net(torch.ones(2, 4));',
]
OPTIMIZERS = [
    'opt = torch.optim.SGD(net.parameters(), lr=0.05, momentum=0.9)',
    'opt = torch.optim.Adam(net.parameters(), lr=0.01)',
    'opt = torch.optim.AdamW(net.parameters(), lr=torch.tensor(0.01), foreach=False)',
    'opt = torch.optim.RMSprop(net.parameters(), lr=0.01)',
]
SCHEDULERS = [
    'sched = torch.optim.lr_scheduler.StepLR(opt, 2, {factor})',
    'sched = torch.optim.lr_scheduler.LambdaLR(opt, lambda epoch: {factor} ** epoch)',
    'sched = torch.optim.lr_scheduler.CosineAnnealingLR(opt, 10)',
]
PARAMETER = 'list(net.parameters())[-{one_or_two}]'
HOOKS = [
    PARAMETER + '.register_hook(scaled({factor}))',
    PARAMETER + '.register_post_accumulate_grad_hook(lambda p: calls.append(1))',
    'net.register_forward_hook(scaled({factor}))',
    'net.register_forward_pre_hook(lambda module, given: (given[0] * {factor},))',
    'list(net.children())[-1].register_full_backward_hook(lambda *given: calls.append(2))',
    'opt.register_step_pre_hook(lambda *given: calls.append(3))',
    'opt.register_step_post_hook(lambda *given: calls.append(4))',
    'nn.modules.module.register_module_forward_hook(scaled({factor}))',
    'optimizers.register_optimizer_step_post_hook(lambda *given: calls.append(5))',
]
# Each is a list of statements, between which others may come.
EPISODES = [
    ['loss = step()', 'print(loss)'],
    ['for _ in range(3):\n    loss = step()\n    sched.step()'],
    ['x, y = batch(); pred = net(x)', 'loss = (pred - y).abs().mean()', 'loss.backward()',
     'opt.step()'],
    ['hidden = net(batch()[0]); hidden.retain_grad()', 'hidden.pow(2).sum().backward()',
     'kept.append(hidden.grad)'],
    ['w = torch.tensor({factor}, requires_grad=True); cube = w ** 3',
     'slope, = torch.autograd.grad(cube + w * w, w, create_graph=True)',
     'kept += torch.autograd.grad(slope, w); del cube, slope'],
    ['loss = step()', 'loss.backward()'],
    # The helper treats tensors of 16 KB and of 64 KB or more in other ways than smaller ones.
    ['logits = net(batch()[0]) * torch.randn(6, {width}); flat = logits.view(-1)\n'
     'flat.logsumexp(0).backward()', 'kept.append(flat.detach()[::500])'],
    ['acts = [net(batch()[0]).expand(6, {width}).tanh() for _ in range(2)]',
     'sum(each.mean() for each in acts).backward()', 'kept.append(acts[0].detach()[0])'],
    ['saved = dict(loss=step(), model=net.state_dict(), noise=torch.randn(6, {width}))',
     'kept.append(saved["noise"].t()[1:3].mul_({factor}))'],
    ['net.eval()', 'with torch.no_grad():\n    kept.append(net(batch()[0]))', 'net.train()'],
    ['with torch.inference_mode():\n    guess = torch.rand(3)', 'print(guess.is_inference())'],
    ['best = copy.deepcopy(net.state_dict())', 'net.load_state_dict(best)', 'del best'],
    ['shown = net.state_dict()', 'kept += [v.clone() for v in shown.values()]'],
    [PARAMETER + '.requires_grad_({flag});'],
    ['seed_everything({seed}, {flag})'],
    ['def be_fast():\n    torch.set_float32_matmul_precision("high")\nbe_fast()',
     'torch.set_float32_matmul_precision("highest")'],
    ['dice = torch.Generator().manual_seed({seed})', 'kept.append(torch.rand(2, generator=dice))'],
    ['data = torch.utils.data.DataLoader(list(range(8)), 4, shuffle=True)', 'kept += list(data)'],
    ['if handles:\n    handles.pop(random.randrange(len(handles))).remove()'],
]


def program(draw):
    def filled(statement):
        return statement.format(seed=draw.randrange(1000), flag=draw.random() < 0.5,
                                factor=draw.choice((0.5, 0.9, 1.5)), one_or_two=draw.choice((1, 2)),
                                width=draw.choice((700, 3000)), allocations=draw.choice((50, 700)))

    episodes = [list(draw.choice(EPISODES)) for _ in range(draw.randint(3, 6))]
    for hook in draw.sample(HOOKS, draw.randint(1, 4)):
        removal = ['handles.pop(0).remove()'] if draw.random() < 0.5 else []
        episodes.append([draw.choice(('handles.append(%s)', 'handles.append(%s)', '%s;')) % hook,
                         *removal, 'loss = step()'])
    statements = []
    while episodes:
        # Mostly one episode after the other: an optimizer's step ends all graphs.
        episode = episodes[0] if draw.random() < 0.7 else draw.choice(episodes)
        statements.append(episode.pop(0))
        episodes = [each for each in episodes if each]
    cuts = sorted(draw.sample(range(len(statements)), 5))
    parts = [statements[start:end] for start, end in zip([0, *cuts], [*cuts, None])]
    parts[0][:0] = [START, *(draw.choice(each) for each in (MODELS, OPTIMIZERS, SCHEDULERS))]
    return ['\n'.join([*map(filled, part), 'print(bits())']) for part in parts]
