package inspect

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
)

// execute runs a command of this package, and returns its exit code.
func execute(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, environ []string) int {
	a := &app.App{Args: args, Stdin: stdin, Stdout: stdout, Stderr: stderr, Environ: environ}
	root := &cobra.Command{Use: "coordctl"}
	a.RegisterFlags(root)
	root.AddCommand(Commands(a)...)
	return a.Execute(ctx, root)
}
