# Runs .ci/run in parallel parts: the gate for each change, and also the rest and the searches every night or on request.
# Also runs the tour of the package (test/integrations/platforms) and the quick suite on real Windows and macOS.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: ${{ matrix.run }}, part ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        run: ${{ fromJSON((github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '["gate", "rest", "search"]' || '["gate"]') }}
        part: [1, 2, 3, 4]
    # The tests use Debian 12's servers. Those of GlusterFS and of full disks mount file systems.
    container:
      image: golang:1.27-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v7
        with:
          # The compatibility tests check out the releases.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory '*'
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Install the Python of .python-version
        run: |
          micromamba create -qy -p /opt/python --override-channels -c conda-forge "python=$(cat .python-version)"
          echo /opt/python/bin >>"$GITHUB_PATH"
      - name: Run the tests
        shell: bash
        env:
          PART: ${{ matrix.part }}/4
          RUN: ${{ matrix.run }}
        run: |
          if [[ $RUN == gate ]]; then .ci/run --part "$PART"; else .ci/run "--$RUN" --minutes 170 --part "$PART"; fi
      - uses: actions/upload-artifact@v7
        if: ${{ !cancelled() }}
        with:
          name: results-${{ matrix.run }}-${{ matrix.part }}
          path: test-results
          overwrite: true

  platform:
    name: ${{ matrix.os }}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        os: [windows-2025, macos-15]
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      # Before the packing, which installs tools/.
      - name: Run the quick suite
        run: npm test --script-shell=bash
      - name: Pack the package, and install it in a new project
        if: ${{ !cancelled() }}
        run: |
          mkdir "$RUNNER_TEMP/app"
          npm pack --pack-destination "$RUNNER_TEMP/app"
          cd "$RUNNER_TEMP/app"
          npm init --yes
          npm install ./quorate-*.tgz
      - name: Run the tour
        if: ${{ !cancelled() }}
        env:
          QUORATE_TEST_PACKAGE: ${{ runner.temp }}/app/node_modules/quorate
        run: node --test test/integrations/platforms/native.extended.test.ts
