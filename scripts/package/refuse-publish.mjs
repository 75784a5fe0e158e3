// npm's `prepublishOnly` hook, which runs only when a directory is published. npm would upload the tarball that it has
// in memory, in which finish.mjs cannot rewrite the manual.
const tarball = `./${process.env.npm_package_name}-${process.env.npm_package_version}.tgz`;
console.error(`quorate: publishing the checkout would ship dead links: run npm pack, and then npm publish ${tarball}`);
process.exit(1);
