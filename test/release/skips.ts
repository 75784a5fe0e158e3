/** The released tests that may skip themselves when they run on the working tree. Any other skip fails the check. */

interface Skip {
  /** Matches the path in the release. */
  readonly files: RegExp;
  /** Matches the test's own reason, which is "true" if it gives none. */
  readonly message: RegExp;
  readonly because: string;
}

export const SKIPS: readonly Skip[] = [
  {
    files: /^test\/frameworks\/(nestjs|nextjs|runtimes|tutorial|webpack)\./,
    message: /^the installed package is missing/,
    because: "They build applications on an installed package, and run if QUORATE_TEST_PACKAGE names one.",
  },
  {
    files: /^test\/platforms\/(bun|deno|macos-preload|native|wine)\./,
    message: /^the installed package is missing/,
    because: "They run an installed package on other runtimes, if QUORATE_TEST_PACKAGE names one.",
  },
  {
    files: /^test\/(backends\/files|etcd\/suites|operations\/deploy)\//,
    message: /^(permission to .*|a network namespace) is missing/,
    because: "Mounts, images and network namespaces need privileges that CI may lack.",
  },
  {
    files: /\/(exhaustion|frozen-disk|second-mount|wildcard-listeners)\./,
    message: /^needs /,
    because: "Mounts and namespaces need privileges that CI may lack.",
  },
  {
    files: /\/(cli-completion|systemd)\./,
    message: /^(fish|zsh|systemd) is missing/,
    because: "These programs are optional, also in CI.",
  },
  { files: /\/replace-file\./, message: /^true$/, because: "Only root can change a file's owner." },
  { files: /\/direct-descriptor\./, message: /^true$/, because: "Some file systems have no direct I/O." },
];
