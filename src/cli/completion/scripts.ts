/**
 * The completion script of each shell. A script knows no subcommands: it passes the words before the cursor to
 * `quorate completion <shell> --complete`, so a saved copy stays correct after an upgrade. The words are never evaluated.
 */

const BASH = `_quorate() {
  # Bash splits words at = and :. Join the parts that had no space between them.
  local rest=\${COMP_LINE-\${COMP_WORDS[*]}} words=() at word trimmed
  rest=\${rest:0:\${COMP_POINT-\${#rest}}}
  for ((at = 0; at <= COMP_CWORD; at++)); do
    trimmed=\${rest#"\${rest%%[![:space:]]*}"}
    word=\${COMP_WORDS[at]-}
    if ((at == COMP_CWORD)); then word=$trimmed; fi
    if ((at > 0)) && [[ $trimmed == "$rest" ]]; then words[\${#words[@]} - 1]+=$word; else words+=("$word"); fi
    rest=\${trimmed#"$word"}
  done
  COMPREPLY=()
  while IFS=$'\\t' read -r word _; do
    if [[ $COMP_WORDBREAKS == *=* ]]; then word=\${word#*=}; fi
    COMPREPLY+=("$word")
  done < <("\${words[0]}" completion bash --complete -- "\${words[@]:1}" 2>/dev/null)
}
complete -o default -F _quorate quorate
`;

const ZSH = `#compdef quorate
_quorate() {
  local -a candidates
  candidates=(\${(f)"$(\${~words[1]} completion zsh --complete -- "\${(@Q)words[2,CURRENT]}" 2>/dev/null)"})
  if (( $#candidates )); then
    candidates=("\${(@)candidates/$'\\t'/:}")
    _describe quorate candidates
  else
    compset -P '--[^=]#='
    _files
  fi
}
# The file is either loaded from fpath as the body of _quorate, or sourced.
if [[ $funcstack[1] == _quorate ]]; then _quorate; else compdef _quorate quorate; fi
`;

const FISH = `function __quorate_complete
    set -l words (commandline -opc)
    set -l partial (commandline -ct)
    command -q $words[1]; or return 1
    set -g __quorate_candidates ($words[1] completion fish --complete -- $words[2..] "$partial" 2>/dev/null)
    set -q __quorate_candidates[1]
end
complete -c quorate -e
complete -c quorate -n __quorate_complete -f -a '$__quorate_candidates'
`;

export const SCRIPTS: Readonly<Record<"bash" | "zsh" | "fish", string>> = { bash: BASH, zsh: ZSH, fish: FISH };
