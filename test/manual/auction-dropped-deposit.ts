/** For `--import`: makes the auction drop the first deposit to each wallet. */
import { readFileSync } from "node:fs";
import { registerHooks } from "node:module";

registerHooks({
  load(url, context, nextLoad) {
    const loaded = nextLoad(url, context);
    if (!url.endsWith("/auction/app/auction.ts")) return loaded;
    const source = readFileSync(new URL(url), "utf8").replace(
      "(state.balance += amount)",
      "(state.hasDropped ? $& : (state.hasDropped = true))",
    );
    return { ...loaded, source };
  },
});
