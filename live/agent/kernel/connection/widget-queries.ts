import { parseObject, readField } from '../../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../../protocol/jupyter/message.ts';

const MAX_QUERY_BYTES = 1_000;

/**
 * Whether a shell message only asks for the state of widgets, as a reloaded page does. On the shell
 * it would wait for the running cell, whose progress bar would say "Loading widget" until the end.
 */
export function isWidgetQuery({ header, content }: JupyterMessage): boolean {
  const type = readField(header, 'msg_type');
  if (!type?.startsWith('comm_') || content.length > MAX_QUERY_BYTES) return false;
  const { target_name: target, data } = parseObject(content) ?? {};
  if (type === 'comm_open') return target === 'jupyter.widget.control';
  if (type === 'comm_info_request') return target === 'jupyter.widget';
  const method = (data as { method?: unknown } | null | undefined)?.method;
  return type === 'comm_msg' && (method === 'request_states' || method === 'request_state');
}
