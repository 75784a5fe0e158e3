/** Each recipe about jobs or entities, with each fault at every step. */

import * as entities from "./entities.ts";
import { testRecipe } from "./faults.ts";
import * as tasks from "./tasks.ts";
import * as workflows from "./workflows.ts";

for (const recipe of Object.values({ ...tasks, ...workflows, ...entities })) testRecipe(recipe, 1);
