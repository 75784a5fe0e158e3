// Preloaded with `forceExit`, which would otherwise discard the last results of a file while they wait for a full pipe.
process.stdout._handle?.setBlocking?.(true);
