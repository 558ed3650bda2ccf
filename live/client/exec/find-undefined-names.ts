import { parser } from '@lezer/python';

/** Which global names a cell of Python reads and makes, judging by its text. */

type Node = ReturnType<typeof parser.parse>['topNode'];

const PREDEFINED = new Set(
  `abs aiter all anext any ascii bin bool breakpoint bytearray bytes callable chr classmethod
  compile complex copyright credits delattr dict dir divmod enumerate eval exec exit filter float
  format frozendict frozenset getattr globals hasattr hash help hex id input int isinstance
  issubclass iter len license list locals map max memoryview min next object oct open ord pow print
  property quit range repr reversed round sentinel set setattr slice sorted staticmethod str sum
  super tuple type vars zip
  Ellipsis NotImplemented GeneratorExit KeyboardInterrupt StopAsyncIteration StopIteration
  SystemExit display get_ipython In Out`.split(/\s+/),
);
/** Built-in exceptions, and names such as `__name__` and `_3` that Python and IPython provide. */
const PREDEFINED_FORM = /^([A-Z]\w*(Error|Warning)|(Base)?Exception(Group)?|__\w+__|_+|_i*\d*)$/;
/** Code that can make names which its text does not show. */
const MAKES_ANY =
  /^\s*(from\s+\S+\s+import\s+\*|%(run|store|load|pylab|restore)\b)|(?<![\w.])(exec|globals)\(/m;
/** Cell magics whose body is Python. */
const PYTHON_MAGIC = /^\s*%%(time|timeit|capture|prun|gpus)\b/;
const COMPREHENSION = /^(\w*ComprehensionExpression)$/;

/** The names that `code` reads before it makes them, and that none of the `earlier` cells makes. */
export function undefinedNames(code: string, earlier: readonly string[]): string[] {
  if ([code, ...earlier].some((each) => MAKES_ANY.test(each))) return [];
  const unmade = new CellNames(code).read;
  for (const each of earlier)
    if ([...unmade].some((name) => each.includes(name)))
      for (const name of new CellNames(each).made) unmade.delete(name);
  return [...unmade];
}

export function hasSyntaxError(code: string): boolean {
  let isWrong = false;
  parser.parse(parsableText(code)).iterate({
    enter: ({ type }) => {
      isWrong ||= type.isError;
    },
  });
  return isWrong;
}

/** The parser knows neither lazy imports nor template strings, whose names are like f-strings'. */
function parsableText(code: string): string {
  return withoutMagics(code)
    .replace(/\blazy[ \t]+(?=(import|from)\b)/g, '')
    .replace(/\b(r?)t(r?["'])/gi, '$1f$2');
}

function withoutMagics(code: string): string {
  if (/^\s*%%/.test(code)) {
    const [first = '', ...body] = code.trimStart().split('\n');
    // A cell magic may store its result under a name in its first line.
    const names = first.match(/(?<=\s)[A-Za-z_]\w*/g) ?? [];
    const rest = PYTHON_MAGIC.test(code) ? withoutMagics(body.join('\n')) : '';
    return `${rest}\n${names.map((name) => `${name} = 0\n`).join('')}`;
  }
  return `${code}\n`
    .replace(/^([ \t]*)%time[ \t]+/gm, '$1')
    .replace(/^([\w \t,]+=[ \t]*)[%!].*/gm, (_, start) => `${start}0`)
    .replace(/^([ \t]*)(%[A-Za-z].*|!(?!=).*|\?.*|[\w.]+\?+)$/gm, '$1pass');
}

function childrenOf(node: Node): Node[] {
  const children: Node[] = [];
  for (let child = node.firstChild; child !== null; child = child.nextSibling) children.push(child);
  return children;
}

/** The names of the module, or of one function, class or comprehension. */
interface Scope {
  made: Set<string>;
  read: Set<string>;
  globals: Set<string>;
}

function newScope(): Scope {
  return { made: new Set(), read: new Set(), globals: new Set() };
}

class CellNames {
  readonly #text: string;
  readonly #top = newScope();
  #scope = this.#top;
  /** what functions read when they are called, which may be after the rest of the cell has run */
  readonly #readLater = new Set<string>();

  constructor(code: string) {
    this.#text = parsableText(code);
    this.#visit(parser.parse(this.#text).topNode);
    for (const name of this.#readLater) this.#read(name);
  }

  get made(): Set<string> {
    return this.#top.made;
  }

  get read(): Set<string> {
    const names = [...this.#top.read];
    return new Set(names.filter((name) => !PREDEFINED.has(name) && !PREDEFINED_FORM.test(name)));
  }

  #nameOf({ from, to }: Node): string {
    return this.#text.slice(from, to);
  }

  #read(name: string): void {
    if (!this.#scope.made.has(name)) this.#scope.read.add(name);
  }

  /** Visits the target of an assignment. */
  #bind(node: Node): void {
    if (node.name === 'VariableName') {
      const name = this.#nameOf(node);
      (this.#scope.globals.has(name) ? this.#top : this.#scope).made.add(name);
    } else if (/^(Tuple|Array|Parenthesized)Expression$/.test(node.name))
      for (const child of childrenOf(node)) this.#bind(child);
    else this.#visit(node);
  }

  /** Visits the parts of a node, and then binds those that `isTarget` picks, before any body. */
  #visitParts(parts: readonly Node[], isTarget: (part: Node, at: number) => boolean): void {
    const targets: Node[] = [];
    const bindTargets = (): void => {
      for (const target of targets.splice(0)) this.#bind(target);
    };
    for (const [at, part] of parts.entries()) {
      if (part.name === 'Body' || parts[at - 2]?.name === 'as') bindTargets();
      if (isTarget(part, at)) targets.push(part);
      else this.#visit(part);
    }
    bindTargets();
  }

  #inScope(visit: () => void, isCalledLater = false): void {
    const outer = this.#scope;
    const inner = newScope();
    this.#scope = inner;
    visit();
    this.#scope = outer;
    for (const name of inner.read)
      if (inner.made.has(name)) continue;
      else if (isCalledLater && outer === this.#top) this.#readLater.add(name);
      else this.#read(name);
  }

  #visit(node: Node): void {
    const { name } = node;
    const parts = childrenOf(node);
    const is = (at: number, ...names: string[]): boolean => names.includes(parts[at]?.name ?? '');
    const isLoopTarget = (_: Node, at: number): boolean =>
      parts.slice(0, at + 1).findLast((part) => /^(for|in)$/.test(part.name))?.name === 'for';
    if (name === 'VariableName') this.#read(this.#nameOf(node));
    else if (name === 'AssignStatement' || name === 'NamedExpression') {
      const last = parts.findLastIndex((part) => part.name === 'AssignOp');
      this.#visitParts(parts, (_, at) => at < last || (last < 0 && at === 0));
    } else if (name === 'ForStatement') this.#visitParts(parts, isLoopTarget);
    else if (name === 'ImportStatement') this.#visitImport(parts);
    else if (name === 'ScopeStatement' && is(0, 'global'))
      for (const part of parts) this.#scope.globals.add(this.#nameOf(part));
    else if (name === 'ParamList')
      this.#visitParts(
        parts,
        (part, at) => part.name === 'VariableName' && !is(at - 1, 'AssignOp'),
      );
    else if (/^(FunctionDefinition|ClassDefinition|LambdaExpression)$/.test(name)) {
      const own = name === 'LambdaExpression' ? undefined : node.getChild('VariableName')!;
      if (own) this.#bind(own);
      this.#inScope(() => this.#visitParts(parts, () => false), true);
    } else if (COMPREHENSION.test(name) || (name === 'ArgList' && node.getChild('for')))
      this.#inScope(() => this.#visitParts(parts, isLoopTarget));
    else if (name === 'ArgList') this.#visitArguments(parts);
    else if (name === 'Decorator')
      this.#visitParts(
        parts.filter((_, at) => !is(at - 1, '.')),
        () => false,
      );
    else if (/^(Capture|Star)Pattern$|^TypeParam$/.test(name)) this.#visitParts(parts, () => true);
    else if (name === 'KeywordPattern') this.#visitParts(parts.slice(1), () => false);
    else this.#visitParts(parts, (_, at) => is(at - 1, 'as', 'type'));
  }

  #visitArguments(parts: readonly Node[]): void {
    for (const [at, part] of parts.entries()) {
      const next = parts[at + 1];
      if (next?.name !== 'AssignOp') this.#visit(part);
      else if (this.#nameOf(next) === ':=') this.#bind(part);
    }
  }

  /** `import a.b` makes `a`; `import a.b as c` and `from a import c` make `c`. */
  #visitImport(parts: readonly Node[]): void {
    const first = parts.findIndex(({ name }) => name === 'import') + 1;
    let made: Node | undefined;
    for (const [at, part] of [...parts.slice(first), undefined].entries())
      if (part === undefined || part.name === ',') {
        if (made) this.#bind(made);
        made = undefined;
      } else if (part.name === 'VariableName' && parts[first + at - 1]!.name !== '.') made = part;
  }
}
