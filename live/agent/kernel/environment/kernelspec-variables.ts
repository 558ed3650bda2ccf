import type { KernelMeta } from '../../../protocol/log/entries.ts';
import { isReservedVariable } from './env-vars.ts';

type Variables = Readonly<Record<string, string>>;

const REFERENCE = /\$(?:\$|([a-z_]\w*)|\{([a-z_]\w*)\})/gi;

/**
 * Separates the variables of a kernel.json that refer to others, as `"PATH": "/opt/bin:${PATH}"`
 * does. What a client sends, and an environment of the site file, stay text.
 */
export function splitKernelVariables(meta: Pick<KernelMeta, 'env' | 'isEnvironment'>): {
  plain: Variables;
  templates: Variables;
} {
  const { plain = [], templates = [] } = Object.groupBy(
    Object.entries(meta.env),
    ([name, value]) => {
      const isOfSpec = !meta.isEnvironment && !name.startsWith('KERNEL_');
      return isOfSpec && !isReservedVariable(name) && value.includes('$') ? 'templates' : 'plain';
    },
  );
  return { plain: Object.fromEntries(plain), templates: Object.fromEntries(templates) };
}

/**
 * Adds the templates to a kernel's environment, with its values for their references. As in
 * Jupyter, `$$` is a dollar sign, and a reference to an unset variable stays as it is.
 */
export function withExpanded(env: Variables, templates: Variables): Record<string, string> {
  const replacement = (whole: string, bare?: string, braced?: string): string => {
    const name = bare ?? braced;
    if (name === undefined) return '$';
    return Object.hasOwn(env, name) ? env[name]! : whole;
  };
  const expanded = Object.entries(templates).map(([name, text]) => [
    name,
    text.replace(REFERENCE, replacement),
  ]);
  return { ...env, ...Object.fromEntries(expanded) };
}
