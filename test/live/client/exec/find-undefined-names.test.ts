import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  hasSyntaxError,
  undefinedNames,
} from '../../../../live/client/exec/find-undefined-names.ts';

/** Code, and the names that it reads from earlier cells. */
const READS: Record<string, string> = {
  'prices = [p / 100 for p in prices]\nprint(sum(prices))': 'prices',
  'a, (b, *c) = d\ne.f = g[h] = a + b + c': 'd e g h',
  'x += 1\ny: T = x': 'x T',
  'import a.b, c.d as e\nfrom f.g import (h, i as j)\na, c, e, f, h, i, j': 'c f i',
  'fit(model, lr=rate, **more)  # the data\n"text"': 'fit model rate more',
  'f"{loss:.{digits}f} {a.b!r}"': 'loss digits a',
  'for i, (a, b) in enumerate(rows):\n    total = i + a\nelse:\n    total': 'rows',
  'with open(p) as f, g(f) as h:\n    h.read()': 'p g',
  'try:\n    run()\nexcept (ValueError, Own) as error:\n    error': 'run Own',
  'def f(a, b=c, *d, e: T = 1, **k) -> R:\n    l = a + b\n    return f(l, d, e, k, m, later)\nlater = 1':
    'c T R m',
  'def f():\n    global made\n    made = 1\nf()\nmade': '',
  '@wrap.inner(arg)\nclass A(Base, meta=M):\n    size = 1\n    def f(self): return A, self.size':
    'wrap arg Base M',
  'sorted(rows, key=lambda row, n=m: row[n])': 'rows m',
  'sum(x * y for x in xs if x in ok)\n{k: v for k, v in pairs}': 'y xs ok pairs',
  'if (n := len(a)) > 1: print(n, m := 2, m)': 'a',
  'match p:\n    case P(x=a) | [a, *b]: a, b': 'p P',
  '%time a = f()\nfiles = !ls x\n!echo y\n%cd z\na?\na, files': 'f',
  '%%time\na = b': 'b',
  'lazy import a.b\nlazy from c import d\nlazy = a, d, sentinel, frozendict': '',
  't"{a}" + rt\'{b}\' + "t" + \'a t\'': 'a b',
  '%%bash\necho x': '',
  'display(__name__, _, _3, None, True)': '',
};

for (const [code, names] of Object.entries(READS))
  test(`undefinedNames finds ${names || 'nothing'} in ${JSON.stringify(code)}`, () => {
    assert.is(undefinedNames(code, []).sort().join(' '), names.split(' ').sort().join(' '));
    assert.not(hasSyntaxError(code));
  });

test('undefinedNames counts only what earlier cells make globally', () => {
  const earlier = ['# a\nf(b=1).c', 'def g(d):\n    e = 1', '%%capture h\ni = 1', 'j.k = 1'];
  assert.equal(undefinedNames('a, b, c, d, e, g, h, i, j', earlier), [
    'a',
    'b',
    'c',
    'd',
    'e',
    'j',
  ]);
});

test('undefinedNames claims nothing after code that can make any name', () => {
  for (const code of ['from numpy import *', '%run setup.py', 'exec(text)'])
    assert.equal(undefinedNames('x', [code]), []);
});

test('hasSyntaxError finds an open bracket and a missing colon', () => {
  assert.ok(['print(1', 'if x\n    pass'].every(hasSyntaxError));
});

test.run();
