import { useSignal } from '@preact/signals';

/** A logarithmic speed slider from 1 to 1,000. */
export function Speed({ speed, set }: { speed: number; set: (speed: number) => void }) {
  // The slider's value during a drag, so that updates of the workload's speed do not move the
  // slider.
  const dragged = useSignal<number | undefined>(undefined);
  const at = dragged.value ?? speed;
  const speedOf = (input: HTMLInputElement): number => {
    const exact = 10 ** input.valueAsNumber;
    return exact < 10 ? Math.round(exact) : Math.round(exact / 5) * 5;
  };
  return (
    <label class="speed">
      <span>
        Speed: <b>{at}</b> times that of the trace
      </span>
      <input
        type="range"
        min="0"
        max="3"
        step="0.01"
        value={Math.log10(at)}
        aria-valuetext={`${at} times`}
        onInput={({ currentTarget }) => {
          dragged.value = speedOf(currentTarget);
        }}
        onChange={({ currentTarget }) => {
          dragged.value = undefined;
          set(speedOf(currentTarget));
        }}
      />
    </label>
  );
}
