import { fetchTrustOptions } from '../../client/certificate-trust.ts';
import { fetchEngineInfo } from '../engine-info.ts';
import { type DoctorCheck, type DoctorResult, okResult, warningResult } from '../finding.ts';
import type { HostUnderCheck } from '../host-under-check.ts';
import { checkClockSkew } from './clock-skew.ts';

const ANSWER_MS = 10_000;
const HALF_SECOND_MS = 500;
/** A date before 2024 means that the clock is wrong. */
const EARLIEST = Date.UTC(2024);

/** Compares this machine's clock with those of the gateway and the engine. */
export const CLOCK_CHECK: DoctorCheck = {
  name: 'clock',
  applies: () => true,
  async run(subject) {
    const told: DoctorResult[] = [];
    const [engine, gateway] = [await engineSkew(subject), await gatewaySkew(subject)];
    if (engine !== undefined) told.push(checkClockSkew('the clock of the engine', engine));
    if (gateway !== undefined) told.push(checkClockSkew('the clock of the gateway', gateway));
    if (Date.now() < EARLIEST)
      return [
        warningResult(`the clock says ${new Date().toISOString()}`, 'Set it (NTP).'),
        ...told,
      ];
    return told.length > 0 ? told : [okResult(new Date().toISOString())];
  },
};

async function engineSkew({ engine }: HostUnderCheck): Promise<number | undefined> {
  if (engine === undefined) return undefined;
  const began = Date.now();
  const info = await fetchEngineInfo(engine).catch(() => undefined);
  const at = Date.parse(info?.SystemTime ?? '');
  return Number.isNaN(at) ? undefined : at - (began + Date.now()) / 2;
}

/**
 * How many ms the gateway's clock is ahead of ours, by its HTTP Date header. Undefined if the
 * gateway does not respond, which the `gateway` check reports.
 */
async function gatewaySkew({ gateway }: HostUnderCheck): Promise<number | undefined> {
  if (gateway === undefined) return undefined;
  const began = Date.now();
  const signal = AbortSignal.timeout(ANSWER_MS);
  const answer = await fetch(`${gateway.url}/healthz`, {
    ...(await fetchTrustOptions(gateway.url)),
    signal,
  }).catch(() => undefined);
  await answer?.body?.cancel();
  const at = Date.parse(answer?.headers.get('date') ?? '');
  return Number.isNaN(at) ? undefined : at + HALF_SECOND_MS - (began + Date.now()) / 2;
}
