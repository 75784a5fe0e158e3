#!/bin/bash
# Copies task types, with their tasks and schedules, to an empty store, and then DELETES them from the old one.
# Stop the application first, and read docs/operations/moving.md in the quorate package.
#
#   bash split.sh OLD NEW TYPE...
#
# OLD and NEW are endpoints or PostgreSQL URLs. They can hold passwords, so no message shows them.
# The exit code is 0 after "Done", 2 if the arguments or tools are wrong, and 1 if a step has failed.
[ -n "${BASH_VERSION-}" ] || { echo "this script needs Bash: run it as bash split.sh" >&2; exit 2; }
set -euo pipefail

refuse() { printf '%s\nUsage: bash split.sh OLD NEW TYPE...\n' "$1" >&2; exit 2; }

(($# >= 3)) || refuse "arguments are missing: give the old store, the new store and the task types to move"
for argument in "$@"; do
  # An empty endpoint could select the default store, and jq would take a type such as -r for an option.
  [ -n "$argument" ] || refuse "an argument is empty: check that your variables are set"
  [[ $argument != -* ]] || refuse "${argument%%=*} looks like an option: set client options in their QUORATE_ variables"
done
old=$1 new=$2 types=("${@:3}") prefixes=()
[ "$old" != "$new" ] || refuse "OLD and NEW are the same: give an empty store as NEW"
# Two slashes end a name, so "task/mail//" covers neither mail-daily nor mail/eu.
for type in "${types[@]}"; do prefixes+=("task/$type//" "task/$type/tx.send//" "task/$type/tx.submit//"); done

check=$(dirname -- "${BASH_SOURCE[0]}")/check.jq
[ -r "$check" ] || refuse "cannot read $check: keep check.jq in the directory of split.sh"
jq -n '"" | @base64d | IN($ARGS.positional[])' >/dev/null || refuse "jq is missing or too old: install jq 1.6 or later"
sort -zu </dev/null || refuse "sort is missing or lacks -z: install GNU coreutils"
quorate --version >/dev/null || refuse "quorate does not run: add your project's node_modules/.bin to PATH"

remove_schedules() { # from the store $1: those that move if $2 is true, and otherwise the others
  quorate schedule list -w json --endpoints "$1" |
    jq -j --argjson moves "$2" \
      '.schedules[] | select((.task | IN($ARGS.positional[])) == $moves) | .name + "\u0000"' --args "${types[@]}" |
    while IFS= read -r -d '' name; do quorate schedule remove --endpoints "$1" -- "$name" </dev/null; done
}

# Whatever stops the script, including a signal, prints the remedy for the stage that it has reached.
trap 'printf "%s\n" "$remedy" >&2; exit 1' EXIT
trap 'exit 1' HUP INT TERM
remedy="Stopped: this run has changed neither store. Correct the error above, and run the script again."

file=$(mktemp -d "$PWD/before-split-XXXXXX")/backup.jsonl
quorate backup "$file" --endpoints "$old"
echo "The backup holds all data of the old store, and stays even if this run stops: $file"
problems=$(jq -nr -f "$check" "$file" --args "${types[@]}")
if [ -n "$problems" ]; then
  remedy="Stopped: this run has changed neither store. Correct the following, and run the script again:
$problems"
  exit 1
fi

remedy="Stopped: this run has not changed the old store. Start no worker on the new one, and do not use --merge.
Start the old release of your application, or correct the error above and run the script with an empty store as NEW."

# Copy everything. In the copy, delete all keys but the schedules and the types that move.
quorate restore "$file" --endpoints "$new"
from=$'\001'
printf '%s\0' schedule// "${prefixes[@]}" | LC_ALL=C sort -zu | {
  while IFS= read -r -d '' kept; do
    quorate del "$from" "$kept" --endpoints "$new" </dev/null >/dev/null
    from=${kept%/}0
  done
  quorate del "$from" --from-key --endpoints "$new" >/dev/null
}
remove_schedules "$new" false

revision=$(head -n 1 "$file" | jq .revision)
for prefix in schedule// "${prefixes[@]}"; do
  latest=$(quorate get "$prefix" --prefix --keys-only --sort-by MODIFY --order DESCEND --limit 1 -w json --endpoints "$old" |
    jq '.kvs[0].mod_revision // 0')
  [ "$latest" -le "$revision" ] || { echo "$prefix has changed since the backup: stop its clients" >&2; exit 1; }
done

remedy="Stopped: the new store has the moved types, and the old one may still have parts of them.
Do not empty the new store, and do not run the script again. Keep $file
Run these commands with --endpoints OLD, and then start the new release of your application:
$(printf '  quorate del %q --prefix\n' "${prefixes[@]}")
  quorate schedule remove NAME   # for each schedule of those types in quorate schedule list"

echo "The copy is complete. Deleting from the old store; keep $file"
for prefix in "${prefixes[@]}"; do quorate del "$prefix" --prefix --endpoints "$old" >/dev/null; done
remove_schedules "$old" true
trap - EXIT
echo "Done"
