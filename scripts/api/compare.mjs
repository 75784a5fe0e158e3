// Compares the listing of the public API with that of the latest release.

/** Matches a member of an options type that is not optional, and captures the type. */
const REQUIRED_OPTION = /^api (\w+Options)\.\w+[:(<]/;

/** Returns the lines that can break a program: those that are gone or changed, and new required options and flags. */
export function breakingLines(released, current) {
  const [before, after] = [new Set(released), new Set(current)];
  const isNewRequirement = (line) => {
    const [, type] = REQUIRED_OPTION.exec(line) ?? [];
    const [, command] = /^flag (.*?) -.* \(required\)$/.exec(line) ?? [];
    const owners = [...(type ? [`api ${type}.`] : []), ...(command ? [`command ${command} `] : [])];
    return owners.some((owner) => released.some((each) => `${each} `.startsWith(owner)));
  };
  return [...before.difference(after), ...[...after.difference(before)].filter(isNewRequirement)];
}

/**
 * Returns a line for each breaking line that `changes` does not explain, and for each entry that is wrong or unused.
 * @param {readonly string[]} lines the result of `breakingLines`
 * @param {typeof import("./changes.mjs").CHANGES} changes
 */
export function apiProblems(lines, changes, changelog) {
  const [, steps = ""] = /^### Before you upgrade$(.*?)(?=^#{1,3} |(?![^]))/ms.exec(changelog) ?? [];
  const listed = new Set(changes.flatMap((change) => change.lines));
  return [
    ...lines
      .filter((line) => !listed.has(line))
      .map(
        (line) => `"${line}" is removed, changed or newly required: give its upgrade step in scripts/api/changes.mjs`,
      ),
    ...[...listed.difference(new Set(lines))].map(
      (line) => `scripts/api/changes.mjs lists "${line}", which has not changed: remove it`,
    ),
    ...changes
      .filter(({ upgradeStep, compatible }) => !compatible && !(upgradeStep && steps.includes(upgradeStep)))
      .map(
        ({ lines }) => `the upgrade step of "${lines[0]}" is not under "Before you upgrade" in CHANGELOG.md: add it`,
      ),
  ];
}
