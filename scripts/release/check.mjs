// `npm run release:check -- vX.Y.Z`: fails unless the checkout can be released under that tag.
import { root } from "../package/project.mjs";
import { releasedApiProblems } from "./api.mjs";
import { releaseProblems } from "./versions.mjs";

const [tag, ...others] = process.argv.slice(2);
const problems =
  tag === undefined || others.length > 0
    ? ["give one tag, as in npm run release:check -- v1.2.3"]
    : [...releaseProblems(root, tag, process.env.GITHUB_REPOSITORY), ...(await releasedApiProblems(root))];
for (const problem of problems) console.error(`release: ${problem}`);
if (problems.length > 0) process.exit(1);
console.log(`release: the package, the changelog and the chart match ${tag}, and each change of the API is explained`);
