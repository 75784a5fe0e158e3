/** The code of a child and its watchdog thread. The build embeds it here, so that a bundled worker needs no file of ours. */
export const CHILD_SCRIPT: string = `import(${JSON.stringify(new URL("./child/main.ts", import.meta.url).href)})`;
