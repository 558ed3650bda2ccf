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
    name: Lint, types and the README's commands on Node ${{ matrix.node }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      matrix:
        node: ['20.19', '24']
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ matrix.node }}
          cache: npm
      - uses: actions/setup-python@v6
        with:
          python-version: '3.11'
      - run: grep -E '^(ipykernel|numpy|pandas|ruff)==' .ci/parts/jupyter-requirements.txt | xargs pip install
      - run: npm ci && npm start
      - run: npm run types && npm run lint && ruff check .
      - run: npm test
      - if: github.event_name == 'schedule'
        run: npm run nightly -- 30
