#!/usr/bin/env bash
# make-recorded.sh CHECKOUT OUT: has a built release write a simulated run and a recorded live run.
# OUT is test/data/releases/COMMIT. The live run needs a python3 with ipykernel.
set -euo pipefail
checkout=$(realpath "$1")
out=$(realpath -m "$2")
cli=$checkout/$(node -p "require('$checkout/package.json').bin.nbos")
work=$(mktemp -d)
cd "$work"
export HOME=$work XDG_STATE_HOME=$work XDG_DATA_HOME=$work XDG_RUNTIME_DIR=$work
nbos() { node "$cli" "$@" --quiet; }

# Five notebooks that each want a whole host of two GPUs, on four hosts: cells move and wait.
mkdir trace workspace
echo '{"format":"nbos-trace","version":1,"name":"five"}' >trace/trace.json
need=cpu_millis,memory_mb,gpus,vram_mb
echo session_id,start_ms,end_ms,$need,gpu_type,user_id >trace/sessions.csv
echo session_id,cell_index,submit_ms,duration_ms,$need,gpu_utilization_pct,model,dataset,state_bytes >trace/cells.csv
for session in 0 1 2 3 4; do echo "s$session,0,2400000,1000,1000,2,1000,,"; done >>trace/sessions.csv
for cell in 0 1 2; do
  for session in 0 1 2 3 4; do
    submit=$((600000 + cell * 540000 + session * 10000))
    echo "s$session,$cell,$submit,$((240000 + session * 15000)),1000,1000,2,1000,,,,"
  done
done >>trace/cells.csv

nbos simulate --trace trace --hosts 4 --set gpusPerHost=2 fixed=true timelineMs=120000 --events --out simulated

node "$cli" up --quiet --data data --workspace workspace --hosts 4 --gpus-per-host 2 &
system=$!
trap 'kill $system; wait $system; rm -rf "$work"' EXIT
for _ in {1..120}; do nbos hosts --json 2>/dev/null | grep -q '"h4"' && break || sleep 1; done
sleep 5
nbos replay --trace trace --speed 60 --out live

for run in simulated live; do
  rm -rf "$out/recorded-$run" "$run/figures" "$run/report.html"
  mkdir -p "$out"
  cp -r "$run" "$out/recorded-$run"
  sed -i "s|$work|/gone|g" "$out/recorded-$run/run.json"
done

# A gateway begins a new part with a snapshot after 20,000 events. Its code does so here after 90.
[[ ! -f $checkout/dist/live/gateway/record/journal.js ]] || node --input-type=module - "$checkout/dist" <<'JS'
import { readFileSync } from 'node:fs';
const load = (path) => import(`${process.argv[2]}/${path}.js`);
const { JournalRecorder: Journal } = await load('live/gateway/record/journal');
const { SchedulerCore: Core } = await load('core/scheduler');
const { POLICIES } = await load('core/policies/index');
const [start, ...lines] = readFileSync('live/journal.ndjson', 'utf8').trim().split('\n').map(JSON.parse);
const core = Core.create(start.config, POLICIES[start.policy]);
const limits = { partEvents: 90 };
const journal = new Journal({ ...start, folder: 'parts', core, log: console, limits });
for (const line of lines)
  if (line.t === 'event') journal.append(line.event, core.step(line.event));
  else journal[line.t]?.(line);
await journal.close();
JS
rm -rf "$out/recorded-parts" "$out/recorded-trace"
[[ ! -d parts ]] || cp -r parts "$out/recorded-parts"
mkdir "$out/recorded-trace"
cp trace/*.csv trace/trace.json "$out/recorded-trace"

# A class whose models do not fit together, for the decisions on shared GPUs. From 0.5.0 on.
[[ -f $checkout/dist/core/policies/shared.js ]] || exit 0
nbos trace synthesize --profile class-mixed --users 14 --hours 24 --out class
nbos simulate --trace class --policy shared --fixed --hosts 1 --set gpusPerHost=2 timelineMs=2h --out shared
rm -rf "$out/recorded-class" "$out/recorded-shared" shared/figures shared/report.html
sed -i "s|$work|/gone|g" shared/run.json
cp -r class "$out/recorded-class"
cp -r shared "$out/recorded-shared"
