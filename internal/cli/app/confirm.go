package app

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
)

// CanConfirm reports whether the user is at a terminal, and so can answer [App.Confirm].
func (a *App) CanConfirm() bool {
	stdin, isFile := a.Stdin.(*os.File)
	return isFile && IsTerminal(stdin) && IsTerminal(a.Stderr)
}

// Confirm asks whether to continue with an irreversible action that the caller has just described. It fails if the user
// declines or there is no terminal. Call it at most once, and only in a command that has the flag --yes.
func (a *App) Confirm(ctx context.Context, action string) error {
	if !a.CanConfirm() {
		return &Failure{Action: action, Reason: "nothing was changed, because confirmation requires a terminal", Hint: "add --yes", Code: ExitUsage}
	}
	fmt.Fprint(a.Stderr, "This cannot be undone. Continue? [y/N] ")
	line, err := bufio.NewReader(a.ReadStdin(ctx)).ReadString('\n')
	if err != nil {
		fmt.Fprintln(a.Stderr)
	}
	if err != nil || !slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(line))) {
		return &Failure{Action: action, Reason: "not confirmed, so nothing was changed", Code: ExitFailed}
	}
	return nil
}
