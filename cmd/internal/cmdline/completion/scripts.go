package completion

import (
	"bytes"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
)

// These lines are inserted at the start of each script's main function. PROGRAM stands for the name
// of the program.

const bashStart = `    # After --, complete the command that PROGRAM is to run.
    local dashes
    for ((dashes = 1; dashes < COMP_CWORD; dashes++)); do
        if [[ ${COMP_WORDS[dashes]} == -- ]]; then
            declare -F _command_offset >/dev/null && _command_offset $((dashes + 1))
            return
        fi
    done
    # The words are evaluated below, and that must run no command.
    [[ $COMP_LINE == *[\$\<\>][\(\{]* || $COMP_LINE == *\` + "`" + `* ]] && return
    # Without the package bash-completion, only files are completed.
    declare -F _get_comp_words_by_ref >/dev/null || return

`

const zshStart = `    # After --, complete the command that PROGRAM is to run.
    local dashes=${words[(i)--]}
    if (( dashes < CURRENT )); then
        shift $dashes words
        (( CURRENT -= dashes ))
        _normal
        return
    fi
    # The words are evaluated below, and that must run no command.
    [[ "${words[*]}" == *[\(\` + "`" + `]* ]] && return 1

`

const fishStart = `    # The words are evaluated below, and that must run no command. __PROGRAM_command completes what is after --.
    if contains -- -- (commandline -opc); or string match -qr '[;&|()<>]' -- (commandline -opc)
        echo :4
        return
    end

`

const fishEnd = `

# After --, complete the command that PROGRAM is to run.
function __PROGRAM_command
    set -l words (commandline -opc | string escape)
    set -l dashes (contains -i -- -- $words); or return
    complete -C (string join ' ' -- $words[(seq (math $dashes + 1) (count $words))] (commandline -ct))
end
complete -c PROGRAM -n 'contains -- -- (commandline -opc)' -f -a '(__PROGRAM_command)'
`

const (
	bashHelp = `Install the bash-completion package, then enable completion in this and future shells:

  source <(PROGRAM completion bash)
  mkdir -p ~/.local/share/bash-completion/completions
  PROGRAM completion bash > ~/.local/share/bash-completion/completions/PROGRAM`

	zshHelp = `To enable completion in this and future shells (requires compinit, and ~/.zfunc in fpath):

  source <(PROGRAM completion zsh)
  PROGRAM completion zsh > ~/.zfunc/_PROGRAM`

	fishHelp = `To enable completion in this and future shells:

  PROGRAM completion fish | source
  PROGRAM completion fish > ~/.config/fish/completions/PROGRAM.fish`
)

// A script describes how to generate the completion script for one shell.
type script struct {
	program  string
	shell    string
	install  string // help text that explains how to install the script
	generate func(w io.Writer, descriptions bool) error
	function string // opening lines of the main function in cobra's script
	start    string // lines to insert at the start of that function
	end      string // lines to append to the script
}

// ImproveScripts changes the scripts that the commands completion bash, zsh and fish print. Their help texts
// use completes to describe what the scripts complete, such as "commands and flags".
func ImproveScripts(root *cobra.Command, completes string) {
	root.InitDefaultCompletionCmd()
	if group, _, err := root.Find([]string{"completion"}); err == nil {
		group.Short = "Generate a shell completion script"
		group.Long = group.Short + "."
	}
	program := root.Name()
	for _, s := range []script{
		{program, "bash", bashHelp, root.GenBashCompletionV2, "__start_PROGRAM()\n{\n", bashStart, ""},
		{program, "zsh", zshHelp, func(w io.Writer, descriptions bool) error {
			if descriptions {
				return root.GenZshCompletion(w)
			}
			return root.GenZshCompletionNoDesc(w)
		}, "_PROGRAM()\n{\n", zshStart, ""},
		{program, "fish", fishHelp, root.GenFishCompletion, "function __PROGRAM_perform_completion\n", fishStart, fishEnd},
	} {
		cmd, _, err := root.Find([]string{"completion", s.shell})
		if err != nil {
			continue
		}
		cmd.Short = "Generate the completion script for " + s.shell
		cmd.Long = fmt.Sprintf("Generate a %s script that completes %s.\nIf you installed coordd from a package, the script is already installed.\n\n", s.shell, completes) + s.named(s.install)
		cmd.RunE = func(cmd *cobra.Command, _ []string) error {
			noDescriptions, err := cmd.Flags().GetBool("no-descriptions")
			if err != nil {
				return err
			}
			return s.write(cmd.OutOrStdout(), !noDescriptions)
		}
	}
}

// named replaces the PROGRAM placeholder in text with the program's name.
func (s script) named(text string) string { return strings.ReplaceAll(text, "PROGRAM", s.program) }

func (s script) write(w io.Writer, descriptions bool) error {
	var b bytes.Buffer
	if err := s.generate(&b, descriptions); err != nil {
		return err
	}
	function := s.named(s.function)
	before, after, ok := strings.Cut(b.String(), "\n"+function)
	if !ok {
		return fmt.Errorf("the script for %s has no function %q", s.shell, function)
	}
	if _, err := io.WriteString(w, before+"\n"+function+s.named(s.start)+after+s.named(s.end)); err != nil {
		return fmt.Errorf("write completion script: %w", err)
	}
	return nil
}
