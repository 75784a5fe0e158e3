# For a tag vX.Y.Z: checks the version, builds the package and the site, and publishes the package with provenance.
# Every job is skipped until the repository is set up as "Publishing" in test/upgrades/README.md describes.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

concurrency:
  group: release-${{ github.ref }}

jobs:
  build:
    if: ${{ vars.RELEASE_ENABLED == 'true' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # The check compares the API with that of the latest release.
          fetch-depth: 0
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - name: Check the version
        run: npm run release:check -- "$GITHUB_REF_NAME"
      - run: npm pack
      - name: Build the site
        run: npm run docs
      - uses: actions/upload-artifact@v7
        with:
          name: package
          path: quorate-*.tgz
          if-no-files-found: error
      - uses: actions/upload-artifact@v7
        with:
          name: site
          path: tools/site/dist
          if-no-files-found: error

  # A separate job, so that the build's dependencies never run with the permission to publish.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: npm
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: package
      # Trusted publishing needs npm 11.5.1 or newer, which this Node includes.
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          registry-url: https://registry.npmjs.org
      - name: Publish to npm
        env:
          # Only the first release needs a token. npm tries trusted publishing first.
          NODE_AUTH_TOKEN: ${{ secrets.NPM_TOKEN }}
        run: npm publish "./quorate-${GITHUB_REF_NAME#v}.tgz" --provenance --access public
