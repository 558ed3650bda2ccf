import { parseObject } from './json-fields.ts';

type Content = Readonly<Record<string, unknown>>;

export const WIDGET_VIEW_MIME_TYPE = 'application/vnd.jupyter.widget-view+json';
/**
 * The most bars that are tracked. Beyond this number, the least recently changed bar is dropped.
 */
const MAX_BARS = 200;
/**
 * Longer messages are not parsed. A progress bar's messages are far shorter, while other widgets'
 * messages can be megabytes long.
 */
const MAX_MESSAGE_BYTES = 4_096;
const ENTITIES: Record<string, string> = { lt: '<', gt: '>', amp: '&', quot: '"', '#x27': "'" };

interface Bar {
  /** comm ids of the left label, the bar itself, and the right label */
  readonly children: readonly string[];
  left: string;
  right: string;
  display?: Content;
}

/**
 * Whether a display is a widget whose plain text is a progress bar, and not a `repr` such as
 * `HBox(…)`.
 */
export function isWidgetProgressBar(data: Content): boolean {
  const text = data['text/plain'];
  return (
    WIDGET_VIEW_MIME_TYPE in data &&
    typeof text === 'string' &&
    /\d%\||\d\S* \[\d+:\d\d/.test(text) &&
    !/^\w+\(\w+=/.test(text)
  );
}

/**
 * Tracks the progress bars that tqdm draws with ipywidgets. A bar's display_data contains only the
 * text of its first state, and tqdm sends later states to two label widgets. This class turns the
 * label changes into display updates.
 */
export class WidgetProgressBarTracker {
  /** by the comm id of the box around the bar */
  #bars = new Map<string, Bar>();

  /** An estimate of the memory that the bars take. */
  get memoryBytes(): number {
    return this.#bars.size * MAX_MESSAGE_BYTES;
  }

  /**
   * If this display_data shows a tracked bar, returns the content with the display id that the
   * bar's updates will have.
   */
  adopt(content: Content): Content | undefined {
    const data = Object(content['data']);
    const id = Object(data[WIDGET_VIEW_MIME_TYPE])['model_id'];
    const bar = this.#bars.get(id);
    if (bar === undefined || !isWidgetProgressBar(data)) return undefined;
    const transient = { display_id: `bar-${id}`, ...Object(content['transient']) };
    const view = { version_major: 2, version_minor: 0, model_id: id };
    bar.display = { data: { [WIDGET_VIEW_MIME_TYPE]: view }, metadata: {}, transient };
    return { ...content, transient };
  }

  /**
   * Takes any iopub message. If the message changes a bar, returns the content of an
   * update_display_data.
   */
  follow(
    type: string,
    message: Uint8Array,
  ): { update: Content; end?: 'kept' | 'removed' } | undefined {
    if (!type.startsWith('comm_') || message.length > MAX_MESSAGE_BYTES) return undefined;
    if (type !== 'comm_open' && this.#bars.size === 0) return undefined;
    const { comm_id: id, data } = parseObject(message) ?? {};
    if (typeof id !== 'string') return undefined;
    const state: Content = Object(Object(data)['state']);
    if (type === 'comm_open') return void this.#open(id, state);
    const found = [...this.#bars].find(([box, bar]) => box === id || bar.children.includes(id));
    if (found === undefined) return undefined;
    const [box, bar] = found;
    const { value, bar_style: style } = state;
    const end = type === 'comm_close' ? 'removed' : style === 'success' ? 'kept' : undefined;
    this.#bars.delete(box);
    if (end === undefined) this.#bars.set(box, bar);
    if (typeof value === 'string') bar[id === bar.children[0] ? 'left' : 'right'] = textOf(value);
    else if (end === undefined) return undefined;
    if (bar.display === undefined || bar.right === '') return undefined;
    const text = bar.left === '' ? bar.right : `${bar.left}|${bar.right}`;
    const update = { ...bar.display, data: { ...Object(bar.display['data']), 'text/plain': text } };
    return { update, ...(end && { end }) };
  }

  copy(): WidgetProgressBarTracker {
    const copy = new WidgetProgressBarTracker();
    copy.#bars = structuredClone(this.#bars);
    return copy;
  }

  #open(id: string, { _model_name: model, children }: Content): void {
    if (model !== 'HBoxModel' || !Array.isArray(children) || children.length !== 3) return;
    const ids = children.map((child) =>
      typeof child === 'string' ? child.replace('IPY_MODEL_', '') : '',
    );
    this.#bars.set(id, { children: ids, left: '', right: '' });
    if (this.#bars.size > MAX_BARS) this.#bars.delete(this.#bars.keys().next().value!);
  }
}

function textOf(html: string): string {
  return html
    .replaceAll('\u2007', ' ')
    .replace(/&(lt|gt|amp|quot|#x27);/g, (_, name: string) => ENTITIES[name]!);
}
