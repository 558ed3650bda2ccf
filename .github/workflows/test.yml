name: test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 2 * * *'

permissions:
  contents: read

jobs:
  readme:
    name: Lint, types and the README's commands
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          cache: npm
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: grep -E '^(ipykernel|numpy|pandas|ruff)==' .ci/parts/jupyter-requirements.txt | xargs pip install
      - run: npm ci && npm start
      - run: npm run types && npm run lint && ruff check .
      - run: npm test
      - if: github.event_name == 'schedule'
        run: npm run nightly -- 30
