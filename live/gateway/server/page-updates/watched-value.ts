import { jsonChangeBetween } from '../../../../util/json-changes.ts';
import type { HttpError } from '../../http/responses.ts';

/** The latest version of a value that pages watch, and the `PageUpdate`s that lead to it. */
export class WatchedValue {
  readonly #name: string;
  /** 0 until the first value or error */
  #version = 0;
  /** the value as JSON; '' after an error */
  #text = '';
  /** a deep copy of the last value read, to compute the next change; undefined after an error */
  #copy: unknown;
  /** the update for a page that has any version or none, as JSON */
  #whole = '';
  /** the update for a page that has the version before this one, as JSON */
  #step = '';

  constructor(name: string) {
    this.#name = JSON.stringify(name);
  }

  get version(): number {
    return this.#version;
  }

  get value(): unknown {
    return this.#copy;
  }

  set(value: unknown): void {
    const text = JSON.stringify(value);
    if (text === this.#text) return;
    this.#text = text;
    const whole = `{"name":${this.#name},"change":[${text}]}`;
    const copy: unknown = JSON.parse(text);
    const change = jsonChangeBetween(this.#copy, copy) ?? {};
    const step = `{"name":${this.#name},"change":${JSON.stringify(change)}}`;
    this.#advance(copy, whole, step.length < whole.length ? step : whole);
  }

  fail({ message, reason }: HttpError): void {
    const error = JSON.stringify([message, reason].filter(Boolean).join('. '));
    const whole = `{"name":${this.#name},"error":${error}}`;
    this.#text = '';
    if (whole !== this.#whole) this.#advance(undefined, whole, whole);
  }

  /** The update for a page that has an earlier version. */
  updateFrom(version: number): string {
    return version === this.#version - 1 ? this.#step : this.#whole;
  }

  #advance(copy: unknown, whole: string, step: string): void {
    this.#version++;
    this.#copy = copy;
    this.#whole = whole;
    this.#step = step;
  }
}
