package app

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/rpc/rpcerror"
)

// UsageError returns a Failure that reports invalid usage of cmd.
func UsageError(cmd *cobra.Command, reason string) *Failure {
	f := &Failure{Action: strings.TrimPrefix(cmd.CommandPath(), "coordctl "), Reason: reason, Code: ExitUsage}
	f.Hint = "see " + cmd.CommandPath() + " --help"
	if !cmd.HasParent() {
		f.Action, f.Reason = reason, ""
	}
	if _, ok := cmd.Annotations[RunsCommand]; ok {
		f.Code = ExitCoordctl
	}
	return f
}

// UnknownCommand is the Args function of commands that only have subcommands.
func UnknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	f := UsageError(cmd, "unknown command "+display.Quote(args[0]))
	cmd.SuggestionsMinimumDistance = max(1, len(args[0])/3)
	var names []string
	for _, sub := range cmd.Commands() {
		names = append(names, sub.Name())
	}
	similar := slices.Concat(Nearest(args[0], names), cmd.SuggestionsFor(args[0]))
	if len(similar) > 0 {
		f.Hint = didYouMean(cmd.CommandPath()+" ", similar)
	}
	return f
}

// ArgError is like [UsageError], but for an argument that could not be parsed. If err has its own
// hint, the message does not refer the user to --help.
func ArgError(cmd *cobra.Command, err error) *Failure {
	f := UsageError(cmd, err.Error())
	if e, ok := errors.AsType[*rpcerror.Error](err); ok && e.Hint != "" {
		f.Hint = ""
	}
	return f
}

// FlagError converts a flag parsing error into a Failure. If the flag is misspelled, the hint suggests
// the correct spelling. If the flag belongs to flock(1), timeout(1) or "consul lock", the hint
// suggests the coordctl equivalent.
func FlagError(cmd *cobra.Command, err error) *Failure {
	f := UsageError(cmd, err.Error())
	flag, unknown := strings.CutPrefix(err.Error(), "unknown flag: --")
	if !unknown {
		if _, flag, unknown = strings.Cut(err.Error(), "unknown shorthand flag: "); !unknown {
			return f
		}
		flag, _, _ = strings.Cut(strings.Trim(flag, "'"), "'")
	}
	if _, runs := cmd.Annotations[RunsCommand]; runs {
		switch flag {
		case "c", "command":
			f.Hint = "coordctl runs the command without a shell: use -- sh -c 'COMMAND'"
		case "count", "tokens", "cost":
			if cmd.Flags().Lookup("weight") != nil {
				f.Hint = "use --weight N"
			}
		case "k":
			f.Hint = "use --kill-after DUR"
		case "u", "unlock":
			f.Hint = "omit the flag, because the lock is released when the command exits"
		case "try":
			f.Hint = "use -w DUR to limit the wait, or -n to fail immediately"
		case "child-exit-code", "pass-stdin":
			f.Hint = "omit the flag, because coordctl always behaves this way"
		}
		if f.Hint != UsageError(cmd, "").Hint {
			return f
		}
	}
	var names []string
	cmd.Flags().VisitAll(func(known *pflag.Flag) { names = append(names, known.Name) })
	if similar := Nearest(flag, names); len(flag) > 1 && len(similar) > 0 {
		f.Hint = didYouMean("--", similar)
	}
	return f
}

// ArgRange returns a validator that requires the argument count to be in the range [least, most].
func ArgRange(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if least <= len(args) && len(args) <= most {
			return nil
		}
		expected, got := display.Plural(most, "argument"), "none"
		switch {
		case len(args) < least && least < most:
			expected = "at least " + display.Plural(least, "argument")
		case least < most:
			expected = "at most " + expected
		}
		if len(args) > 0 {
			got = strconv.Itoa(len(args))
		}
		f := UsageError(cmd, "expected "+expected+", got "+got)
		if most > 0 {
			usage, _, _ := strings.Cut(cmd.Use, "\n")
			f.Hint = "usage: " + cmd.Parent().CommandPath() + " " + usage
		}
		return f
	}
}

// KindAndNameArgs returns a validator for commands that take KIND and NAME arguments. If the user
// gives only one, the error reports which is missing. The "likely" parameter is the kind to suggest
// when KIND is missing.
func KindAndNameArgs(likely string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 {
			return ArgRange(2, 2)(cmd, args)
		}
		if t, err := ParseResource(args[0]); err == nil {
			f := UsageError(cmd, "missing NAME after "+t.Name)
			f.Hint = "usage: " + cmd.CommandPath() + " " + t.Name + " NAME"
			return f
		}
		name := shell.Operand(args[0])
		f := UsageError(cmd, "missing KIND before the name "+display.Quote(args[0]))
		f.Hint = "try `" + cmd.CommandPath() + " " + likely + " " + name + "`, or look up the kind with `coordctl get all " + name + "`"
		return f
	}
}
