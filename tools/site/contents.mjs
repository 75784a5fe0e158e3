// The site's table of contents. Every page must be listed, or the build fails.
//
// An entry is a path in the repository, or a [label, path] pair. The default label is the page's title. A group has a
// label and `items`, and is collapsed unless it is `open`. If it names an `index` page, each row of the table on that
// page becomes a subgroup.

export const CONTENTS = [
  {
    label: "Manual",
    open: true,
    items: [
      ["Overview", "README.md"],
      ["Index and conventions", "docs/README.md"],
    ],
    index: "docs/README.md",
  },
  {
    label: "Examples and deployment",
    items: [
      ["Example programs", "examples/README.md"],
      "examples/methods/README.md",
      "examples/bank/README.md",
      "examples/auction/README.md",
      "examples/rooms/README.md",
      "examples/billing/README.md",
      "examples/saas/README.md",
      "deploy/README.md",
      "deploy/systemd/README.md",
    ],
  },
  {
    label: "Internals",
    items: ["ARCHITECTURE.md", ["Index", "docs/internals/README.md"]],
    index: "docs/internals/README.md",
  },
  {
    label: "Releases",
    items: ["CHANGELOG.md", "changelog/README.md"],
    index: "changelog/README.md",
  },
  {
    label: "Development",
    items: [
      "CONTRIBUTING.md",
      "SECURITY.md",
      "test/README.md",
      "scripts/tests/README.md",
      "test/upgrades/README.md",
      "test/workflows/generated/README.md",
      "src/server/consensus/scenarios/README.md",
      "src/server/consensus/scenarios/failures.md",
      "test/simulation/mutation/README.md",
      "test/server/fuzz/README.md",
      "test/etcd/suites/README.md",
      "test/integrations/platforms/README.md",
      "test/server/kubernetes/README.md",
      "bench/README.md",
      ["License", "LICENSE"],
    ],
  },
];
