// Selects the released tests that the working tree no longer has unchanged.
import { cachedTestsOf } from "./fingerprint-cache.mjs";
import { bridgesOf, isInScope, isPublic } from "./scope.mjs";

/**
 * @typedef {object} Selection the tests to run from one file of one release
 * @property {string} release
 * @property {import("./checkout.mjs").Checkout} checkout
 * @property {string} path
 * @property {object[]} others the positions of the file's other tests
 * @property {boolean} isEdited false if only helpers in other files have changed
 * @property {boolean} usesInternals whether it must run on the tree's internals, and not only on its exports
 */

/**
 * A test that several releases share is selected from the newest. Tests of internals are selected only from the newest
 * release, because older ones were checked when it was made.
 * @param {Map<string, import("./checkout.mjs").Checkout>} releases the newest first
 * @returns {Selection[]}
 */
export function selectTests(releases, tree, bridges) {
  const filesOf = (checkout) =>
    [...checkout.paths].filter(isInScope).map((path) => [path, cachedTestsOf(checkout, path)]);
  const [newest] = releases.keys();
  const known = new Set();
  const remember = (files) => {
    for (const { own, whole } of files.flatMap(([, tests]) => tests)) known.add(`own ${own}`).add(whole);
  };
  remember(filesOf(tree));
  return [...releases].flatMap(([release, checkout]) => {
    const files = filesOf(checkout);
    const linked = [...checkout.publicExports(), ...bridgesOf(release, bridges)].map(({ name }) => name);
    const selections = files.flatMap(([path, tests]) => {
      if (tests.length === 0) throw new Error(`found no test in ${release}:${path}: extend testsOf() for its syntax`);
      const isInternal = ({ uses }) => !isPublic(uses, linked);
      const chosen = tests.filter((test) => !known.has(test.whole) && (release === newest || !isInternal(test)));
      const others = tests.filter((test) => !chosen.includes(test)).map(({ node }) => node);
      const isEdited = chosen.some(({ own }) => !known.has(`own ${own}`));
      // A unit test can use an export in passing, and assert on an internal.
      const usesInternals = release === newest && (chosen.some(isInternal) || (isEdited && path.startsWith("src/")));
      return chosen.length === 0 ? [] : [{ release, checkout, path, others, isEdited, usesInternals }];
    });
    remember(files);
    return selections;
  });
}
