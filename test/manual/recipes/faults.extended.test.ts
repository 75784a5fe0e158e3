/** Each recipe about jobs, with each fault at every step. */
import { testRecipe } from "./faults.ts";
import * as tasks from "./tasks.ts";
import * as workflows from "./workflows.ts";

for (const recipe of Object.values({ ...tasks, ...workflows })) testRecipe(recipe, 1);
