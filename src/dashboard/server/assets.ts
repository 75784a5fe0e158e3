/**
 * Loads the browser application. In a source checkout, it is built on first use. `npm run build` replaces this module
 * with the finished bundle, so the package needs neither esbuild nor asset files, which a user's bundler would not
 * copy.
 */
import { type Assets, buildApp } from "./build-app.ts";

let built: ReturnType<typeof buildApp> | undefined;

export async function loadAssets(): Promise<Assets> {
  built ??= buildApp().catch((error: unknown) => {
    built = undefined;
    throw error;
  });
  return (await built).assets;
}
