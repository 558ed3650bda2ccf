import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  type SeriesStyle,
  seriesStylesOf,
} from '../../experiments/figures/drawing/series-styles.ts';
import { BACKGROUND_COLOR, darkModeColor } from '../../experiments/figures/drawing/theme.ts';

const SHIPPED = ['reservation', 'batch-fcfs', 'notebookos', 'lcp', 'gandiva'];
const OWN = ['mine', 'yours', 'theirs'];

type Triple = readonly [number, number, number];
type Matrix = readonly [Triple, Triple, Triple];

/** How linear RGB is seen, after Machado, Oliveira and Fernandes (2009), severity 1. */
const VISIONS: Readonly<Record<string, Matrix>> = {
  normal: [
    [1, 0, 0],
    [0, 1, 0],
    [0, 0, 1],
  ],
  protanopia: [
    [0.152286, 1.052583, -0.204868],
    [0.114503, 0.786281, 0.099216],
    [-0.003882, -0.048116, 1.051998],
  ],
  deuteranopia: [
    [0.367322, 0.860646, -0.227968],
    [0.280085, 0.672501, 0.047413],
    [-0.01182, 0.04294, 0.968881],
  ],
  tritanopia: [
    [1.255528, -0.076749, -0.178779],
    [-0.078411, 0.930809, 0.147602],
    [0.004733, 0.691367, 0.3039],
  ],
};
const TO_CONES: Matrix = [
  [0.4122214708, 0.5363325363, 0.0514459929],
  [0.2119034982, 0.6806995451, 0.1073969566],
  [0.0883024619, 0.2817188376, 0.6299787005],
];
const TO_OKLAB: Matrix = [
  [0.2104542553, 0.793617785, -0.0040720468],
  [1.9779984951, -2.428592205, 0.4505937099],
  [0.0259040371, 0.7827717662, -0.808675766],
];

function times(matrix: Matrix, v: Triple): Triple {
  return matrix.map((row) => row[0] * v[0] + row[1] * v[1] + row[2] * v[2]) as unknown as Triple;
}

function mapped(v: Triple, change: (value: number) => number): Triple {
  return v.map(change) as unknown as Triple;
}

function linear(color: string): Triple {
  const parts = [1, 3, 5].map((at) => Number.parseInt(color.slice(at, at + 2), 16) / 255);
  return mapped(parts as unknown as Triple, (c) =>
    c <= 0.04045 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4,
  );
}

/** Distance in Oklab x 100: 2 is just seen side by side, 8 at a glance. */
function distance(a: string, b: string, vision: Matrix): number {
  const [x, y] = [a, b].map((color) => {
    const seen = mapped(times(vision, linear(color)), (c) => Math.min(1, Math.max(0, c)));
    return times(TO_OKLAB, mapped(times(TO_CONES, seen), Math.cbrt));
  });
  return 100 * Math.hypot(x![0] - y![0], x![1] - y![1], x![2] - y![2]);
}

function contrast(a: string, b: string): number {
  const light = (color: string) => {
    const [r, g, blue] = linear(color);
    return 0.2126 * r + 0.7152 * g + 0.0722 * blue + 0.05;
  };
  return Math.max(light(a), light(b)) / Math.min(light(a), light(b));
}

test('colours of policies, also of three of the user, differ for every kind of colour vision', () => {
  const styles = [...seriesStylesOf([...SHIPPED, ...OWN]).values()];
  for (const shown of [(color: string) => color, darkModeColor])
    for (const [kind, vision] of Object.entries(VISIONS))
      for (const [i, a] of styles.entries())
        for (const b of styles.slice(0, i)) {
          const apart = distance(shown(a.color), shown(b.color), vision);
          assert.ok(apart > 8, `${kind}: ${shown(a.color)} ${shown(b.color)} ${apart}`);
        }
});

test('series colours have a contrast of at least 3 on light and dark backgrounds', () => {
  for (const { color } of seriesStylesOf([...SHIPPED, ...OWN]).values())
    for (const shown of [(same: string) => same, darkModeColor])
      assert.ok(contrast(shown(color), shown(BACKGROUND_COLOR)) >= 3, shown(color));
});

test('no two policies of a report share a style, however many there are', () => {
  const key = ({ color, dash }: SeriesStyle) => `${color} ${dash}`;
  const many = [...SHIPPED, ...Array.from({ length: 40 }, (_, i) => `mine-${i}`), 'constructor'];
  const styles = seriesStylesOf(many);
  assert.is(new Set([...styles.values()].map(key)).size, many.length);
  const dashes = [...seriesStylesOf([...SHIPPED, ...OWN]).values()].map(({ dash }) => dash);
  assert.is(new Set(dashes).size, SHIPPED.length + OWN.length);
});

test('a built-in policy has the same style in every report', () => {
  assert.equal(seriesStylesOf(['mine', 'lcp']).get('lcp'), seriesStylesOf(SHIPPED).get('lcp'));
});

test("adding batch-easy to a comparison of queues leaves the style of the user's policy", () => {
  const styleAmong = (...others: string[]) => seriesStylesOf([...others, 'mine']).get('mine');
  assert.equal(styleAmong('batch-fcfs', 'batch-easy'), styleAmong('batch-fcfs'));
});

test.run();
