import { useSignal } from '@preact/signals';

const SPEEDS = [1, 2, 3, 5, 7, 10, 15, 20, 30, 45, 60, 90, 120, 200, 300, 500, 750, 1_000];

interface SpeedProps {
  speed: number;
  set: (speed: number) => void | Promise<void>;
}

/** A speed slider from 1 to 1,000. */
export function SpeedSlider({ speed, set }: SpeedProps) {
  // The user's choice until the gateway has taken it, so that updates do not move the slider back.
  const chosen = useSignal<number | undefined>(undefined);
  const at = chosen.value ?? speed;
  const send = async (wanted: number): Promise<void> => {
    await set(wanted);
    if (chosen.value === wanted) chosen.value = undefined;
  };
  return (
    <label class="speed">
      <span>
        Speed: <b>{at}</b> times that of the trace
      </span>
      <input
        type="range"
        min={0}
        max={SPEEDS.length - 1}
        value={Math.max(
          0,
          SPEEDS.findLastIndex((each) => each <= at),
        )}
        aria-valuetext={`${at} times`}
        onInput={({ currentTarget }) => {
          chosen.value = SPEEDS[currentTarget.valueAsNumber];
        }}
        onChange={({ currentTarget }) => void send(SPEEDS[currentTarget.valueAsNumber]!)}
      />
    </label>
  );
}
