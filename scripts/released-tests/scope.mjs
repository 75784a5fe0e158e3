// Says which released tests are checked, which count as tests of public behaviour, and which the gate runs.

/**
 * Tests of the simulator and of the repository. `examples.ts` runs released examples. List no folder of the library or
 * the server here: a test of any internal can be the only one that asserts a default.
 */
const OUT_OF_SCOPE = [
  /^src\/simulator\/(cluster|virtual)\//,
  /^test\/(examples|fuzz|mutation|release|support)\//,
  /^test\/simulation\/(?!partition-latency)/,
  /^test\/replica\/simulation\//,
  // These install the repository's HEAD, and expect the version of their own checkout.
  /^test\/frameworks\/(git-install|package-managers)\./,
  // These test their own checkout's chart, manual and image, whose build cannot reach the working tree.
  /^test\/operations\/kubernetes\//,
  // Tests of pages of the manual. `flag-defaults.test.ts` compares the defaults in the configuration reference.
  /\/(errors-page|serve\/reference)\.test\./,
  // The simulator in the layout of e0cf9c7.
  /^src\/(sim|virtual)\//,
];

const PROCESS_OR_SOURCE = /^node:child_process |src\/.*\.ts/;

/** Exports and bridges that tests of internals use too. */
const VOCABULARY =
  /^(QuorateError|InvariantViolation|GrpcStatus|Compare(Result|Target)|Sort(Order|Target)|SCHEMA_VERSION|schemaNamed)$/;

/**
 * Internals through which released tests reach public behaviour, or that share state with public classes. Each is found by its
 * name in the paths that match `folder`. After renaming one, write "released as current". `except` lists the
 * releases whose tests cannot call the current one.
 */
export const BRIDGES = [
  { folder: /\/drivers\//, names: ["createClient"], except: ["597440a", "ec2a199"] },
  { folder: /\/backends\//, names: ["parseRedisUrl", "settingsOf"] },
  { folder: /\/postgres\/sql\//, names: ["SCHEMA_VERSION", "migrationScript", "schemaNamed"] },
  {
    folder: /^src\/(?!client\/(backends|drivers))/,
    names: ["SharedSession", "connectStore", "logOf", "nextTime", "fromQuorate", "Declines"],
  },
  { folder: /\/cli\//, names: ["run", "createProgram", "compileTemplate", "TemplateError"] },
  { folder: /\/cli\/serve\//, names: ["flags", "configure", "serveConfig", "collectSettings", "withEtcdSettings"] },
].flatMap(({ folder, names, except }) =>
  names.map((text) => text.split(" as ")).map(([name, current = name]) => ({ folder, name, current, except })),
);

/** Files that start clusters, outside servers or many processes, or that search at length. */
const SLOW = [
  /^test\/(backends|chaos|conformance|e2e|etcd|frameworks|interop|operations|platforms|storage|store|transactions|transport)\//,
  /^test\/template\/(cli|escaping|haproxy|nginx)\./,
  /^test\/dashboard\/(commands|frameworks)\./,
  /\b(browser|swarm|processes|sql-barrier|exhaustion)(\.integration)?\.test\./,
];

/** These skip themselves unless `QUORATE_TEST_PACKAGE` names an installed package, and the gate allows no skip. */
const NEEDS_PACKAGE =
  /^test\/(frameworks\/(nestjs|nextjs|runtimes|tutorial|webpack)|platforms\/(bun|deno|macos-preload|native|wine))\./;

/** Files whose tests use what earlier ones have stored in a shared cluster, and which therefore run whole. */
export const SEQUENTIAL = /^test\/(conformance|interop|store)\//;

/** The releases before every message was reworded. Wording is not promised, so their tests do not compare it. */
export const REWORDED = ["e0cf9c7", "597440a"];

/** The gate runs tests of this many releases, so that it does not grow with each new one. */
export const RELEASES_IN_GATE = 2;

/** One edit of a common helper selects hundreds of files. The gate runs this many quick ones, and the rest the others. */
const HELPER_FILES_IN_GATE = 20;

/**
 * Says where each selected file runs. Every new edit changes a test of the newest release, so the gate runs those at any cost.
 * @param {import("./select.mjs").Selection[]} selections
 * @returns {("gate" | "rest" | "manual")[]}
 */
export function tiersOf(selections, newestFirst) {
  const [newest] = newestFirst;
  let helperFiles = 0;
  return selections.map(({ release, path, isEdited }) => {
    const isSlow = SLOW.some((pattern) => pattern.test(path));
    if (path.includes(".soak.")) return release === newest && isEdited ? "rest" : "manual";
    if (release === newest) {
      const isQuick = !isSlow && !/\b(integration|slow)\./.test(path);
      const isInGate = isEdited || (isQuick && helperFiles++ < HELPER_FILES_IN_GATE);
      return isInGate && !NEEDS_PACKAGE.test(path) ? "gate" : "rest";
    }
    if (isSlow) return isEdited && !REWORDED.includes(release) ? "rest" : "manual";
    return isEdited && newestFirst.indexOf(release) < RELEASES_IN_GATE ? "gate" : "rest";
  });
}

export function bridgesOf(release, bridges) {
  return bridges.filter(({ except }) => !except?.includes(release));
}

export function isInScope(path) {
  return /\.test\.(ts|mjs)$/.test(path) && !OUT_OF_SCOPE.some((pattern) => pattern.test(path));
}

/** Whether a test, or a helper of it, uses an export of the package, a bridge, a source file's path or a child process. */
export function isPublic(uses, linked) {
  const names = [...linked, "*"].filter((name) => !VOCABULARY.test(name));
  if (names.some((name) => uses.has(`import ${name}`))) return true;
  return uses.values().some((string) => PROCESS_OR_SOURCE.test(string));
}

/** Whether `isPublic` can depend on one of a test's uses. */
export function canBePublic(use) {
  return use.startsWith("import ") || PROCESS_OR_SOURCE.test(use);
}
