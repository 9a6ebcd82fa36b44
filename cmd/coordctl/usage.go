package main

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"coordd.dev/internal/humanize"
)

// usageError returns the failure for a wrong command line of cmd.
func usageError(cmd *cobra.Command, reason string) *failure {
	f := &failure{action: strings.TrimPrefix(cmd.CommandPath(), "coordctl "), reason: reason, code: exitUsage}
	if !strings.HasSuffix(reason, "?") { // a question already says what to write
		f.hint = "see " + cmd.CommandPath() + " --help"
	}
	if !cmd.HasParent() {
		f.action, f.reason = reason, ""
	}
	if _, ok := cmd.Annotations[runsCommand]; ok {
		f.code = exitCoordctl
	}
	return f
}

// withUsageCode is for commands that can run another command, but do not do so with these flags.
func withUsageCode(f *failure) *failure {
	f.code = exitUsage
	return f
}

// commandSynonyms returns the names that other programs have for our commands, by command path.
func commandSynonyms() map[string][]string {
	return map[string][]string{
		"coordctl lock":           {"flock", "mutex", "acquire", "run", "exec"},
		"coordctl sem":            {"semaphore"},
		"coordctl limit":          {"limiter", "rate", "ratelimit", "rate-limit", "throttle"},
		"coordctl redrive":        {"requeue", "retry", "replay", "dlq"},
		"coordctl retry-policy":   {"policy"},
		"coordctl elect":          {"election", "leader", "campaign"},
		"coordctl cron":           {"crontab", "schedule", "timer"},
		"coordctl send":           {"publish", "push", "enqueue"},
		"coordctl recv":           {"receive", "consume", "pop", "dequeue"},
		"coordctl waitgroup":      {"wg"},
		"coordctl get":            {"ls", "list", "show"},
		"coordctl delete":         {"rm", "del", "remove"},
		"coordctl status":         {"health", "info", "endpoint", "cluster"},
		"coordctl bench":          {"benchmark", "perf", "load"},
		"coordctl session":        {"lease", "sessions"},
		"coordctl unlock":         {"release", "revoke", "break", "steal"},
		"coordctl session ls":     {"list", "get"},
		"coordctl session revoke": {"rm", "delete", "kill", "end", "unlock"},
		"coordctl member":         {"node", "peer", "members"},
		"coordctl member ls":      {"list", "get"},
		"coordctl member rm":      {"remove", "delete", "leave"},
		"coordctl member add":     {"join"},
		"coordctl snapshot":       {"backup", "restore", "save"},
		"coordctl map list":       {"ls", "keys"},
		"coordctl map put":        {"set"},
		"coordctl map delete":     {"rm", "del", "remove"},
	}
}

// addSynonyms lets cobra suggest a command for its synonyms.
func addSynonyms(cmd *cobra.Command) {
	cmd.SuggestFor = commandSynonyms()[cmd.CommandPath()]
	for _, sub := range cmd.Commands() {
		addSynonyms(sub)
	}
}

// unknownCommand is the Args function of commands that only have subcommands.
func unknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	f := usageError(cmd, "unknown command "+humanize.Quote(args[0]))
	cmd.SuggestionsMinimumDistance = max(1, len(args[0])/3)
	var names []string
	for _, sub := range cmd.Commands() {
		names = append(names, sub.Name())
	}
	similar := slices.Concat(nearest(args[0], names), cmd.SuggestionsFor(args[0]))
	if len(similar) > 0 {
		f.hint = didYouMean(cmd.CommandPath()+" ", similar)
	}
	return f
}

// flagError returns the failure for flags that cobra could not parse. If the flag is mistyped, or
// belongs to flock, timeout or consul lock, the hint names the flag to use instead.
func flagError(cmd *cobra.Command, err error) *failure {
	f := usageError(cmd, err.Error())
	if number, ok := errors.AsType[*strconv.NumError](err); ok {
		f.reason = strings.Replace(f.reason, number.Error(), number.Err.Error(), 1) // leaves out the name of the Go function
	}
	flag, unknown := strings.CutPrefix(err.Error(), "unknown flag: --")
	if !unknown {
		if _, flag, unknown = strings.Cut(err.Error(), "unknown shorthand flag: "); !unknown {
			return f
		}
		flag, _, _ = strings.Cut(strings.Trim(flag, "'"), "'")
	}
	if _, runs := cmd.Annotations[runsCommand]; runs {
		switch flag {
		case "c", "command":
			f.hint = "coordctl runs the command without a shell: write -- sh -c 'COMMAND'"
		case "count", "tokens", "cost":
			if cmd.Flags().Lookup("weight") != nil {
				f.hint = "write --weight N"
			}
		case "k":
			f.hint = "write --kill-after DUR"
		case "u", "unlock":
			f.hint = "leave it out: the lock is released when the command ends"
		case "try":
			f.hint = "write -w DUR to wait that long, or -n not to wait"
		case "child-exit-code", "pass-stdin":
			f.hint = "leave it out: coordctl always does that"
		}
		if f.hint != usageError(cmd, "").hint {
			return f
		}
	}
	var names []string
	cmd.Flags().VisitAll(func(known *pflag.Flag) { names = append(names, known.Name) })
	if similar := nearest(flag, names); len(flag) > 1 && len(similar) > 0 {
		f.hint = didYouMean("--", similar)
	}
	return f
}

// argRange accepts from least to most arguments.
func argRange(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if least <= len(args) && len(args) <= most {
			return nil
		}
		expected, got := humanize.Plural(most, "argument"), "none"
		switch {
		case len(args) < least && least < most:
			expected = "at least " + humanize.Plural(least, "argument")
		case least < most:
			expected = "at most " + expected
		}
		if len(args) > 0 {
			got = strconv.Itoa(len(args))
		}
		f := usageError(cmd, "expected "+expected+", got "+got)
		if most > 0 {
			usage, _, _ := strings.Cut(cmd.Use, "\n")
			f.hint = "write " + cmd.Parent().CommandPath() + " " + usage
		}
		return f
	}
}

// kindAndNameArgs accepts KIND NAME. If one of them is missing, it says which. likely is the kind to
// suggest.
func kindAndNameArgs(likely string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 {
			return argRange(2, 2)(cmd, args)
		}
		if t, err := parseResource(args[0]); err == nil {
			f := usageError(cmd, "the NAME after the kind "+t.name+" is missing")
			f.hint = "write " + cmd.CommandPath() + " " + t.name + " NAME"
			return f
		}
		name := humanize.Quote(args[0])
		f := usageError(cmd, "the KIND before the name "+name+" is missing")
		f.hint = "write " + cmd.CommandPath() + " " + likely + " " + name + " if it is a " + likely + "; coordctl get all " + name + " shows its kind"
		return f
	}
}

// didYouMean returns a question with all the words, each after the prefix.
func didYouMean(prefix string, words []string) string {
	var all []string
	for _, word := range words {
		if !slices.Contains(all, prefix+word) {
			all = append(all, prefix+word)
		}
	}
	return "did you mean " + strings.Join(all, " or ") + "?"
}

// maxSuggestions is how many similar names a hint has.
const maxSuggestions = 3

// nearest returns the names that are similar to name, the most similar first.
func nearest(name string, names []string) []string {
	type candidate struct {
		name     string
		distance int
	}
	var all []candidate
	for _, other := range names {
		distance := editDistance([]rune(name), []rune(other))
		if strings.HasPrefix(other, name) {
			distance = 1
		}
		if distance <= max(1, len([]rune(name))/3) {
			all = append(all, candidate{other, distance})
		}
	}
	slices.SortStableFunc(all, func(a, b candidate) int { return a.distance - b.distance })
	var out []string
	for _, c := range all {
		if !slices.Contains(out, c.name) && len(out) < maxSuggestions {
			out = append(out, c.name)
		}
	}
	return out
}

// editDistance returns how many characters must be inserted, deleted, replaced or swapped with their
// neighbour to turn a into b.
func editDistance(a, b []rune) int {
	var previous []int // the row for a without its last two characters
	last := make([]int, len(b)+1)
	for j := range last {
		last[j] = j
	}
	for i := range a {
		row := make([]int, len(b)+1) // distance from a[:i+1] to each b[:j]
		row[0] = i + 1
		for j := range b {
			replace := last[j]
			if a[i] != b[j] {
				replace++
			}
			row[j+1] = min(replace, last[j+1]+1, row[j]+1)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				row[j+1] = min(row[j+1], previous[j-1]+1)
			}
		}
		previous, last = last, row
	}
	return last[len(b)]
}
