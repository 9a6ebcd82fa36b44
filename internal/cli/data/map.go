package data

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
)

func mapCommand(a *app.App) *cobra.Command {
	group := &cobra.Command{
		Use:   "map",
		Short: "Read, change and watch a map",
		Long: `Read, change and watch a map: a small key-value store shared by all clients. Values are
limited to 64 KiB, and each map to 4,096 entries and 512 KiB. A map persists until you
remove it with coordctl delete, unless it was created with put --idle-timeout.`,
		Example: `  coordctl map put config mode fast
  coordctl map get config mode
  coordctl map put --if slow config mode fast
  coordctl map list config
  coordctl map watch config`,
		Args: app.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	m := &mapRun{App: a}
	group.PersistentFlags().StringVar(&m.codec, "codec", "raw", codecHelp)
	group.AddCommand(m.getCommand(), m.putCommand(), m.deleteCommand(), m.listCommand(), m.watchCommand())
	return group
}

// A mapRun implements one map subcommand.
type mapRun struct {
	*app.App
	codec   string
	idle    app.IdleTimeout
	name    string
	action  string
	entries *client.Map[string, []byte]
}

// withMap runs f with a session and the map that args[0] names.
func (m *mapRun) withMap(cmd *cobra.Command, args []string, f func(ctx context.Context) error) error {
	if args[0] == "" {
		return app.UsageError(cmd, "MAP is empty")
	}
	m.name, m.action = args[0], "map "+cmd.Name()+" "+display.Quote(args[0])
	if len(args) > 1 {
		m.action += " " + display.Quote(args[1])
	}
	return m.WithSession(cmd.Context(), m.action, func(ctx context.Context, c *client.Client) error {
		m.entries = client.NewMap[string, []byte](c, m.name, client.WithCodec(newRawCodec(m.codec)), m.idle.Option())
		return app.WithMismatchHint(f(ctx), "map", m.name)
	})
}

// failure returns a Failure for an outcome that the cluster does not treat as an error, such as a missing
// key.
func (m *mapRun) failure(code int, reason string) error {
	return &app.Failure{Action: m.action, Reason: reason, Code: code}
}

func (m *mapRun) getCommand() *cobra.Command {
	var raw bool
	cmd := &cobra.Command{
		Use:   "get MAP KEY",
		Short: "Print the value of a key",
		Long: `Print the value of a key, followed by a newline unless you pass --raw.

Exit codes: 0 success, 3 key not found.`,
		Example:               `  coordctl map get config mode`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return m.withMap(cmd, args, func(ctx context.Context) error {
				ctx, cancel := m.WithAnswerTimeout(ctx)
				defer cancel()
				value, ok, err := m.entries.LoadContext(ctx, args[1])
				switch {
				case err != nil:
					return app.SessionError(m.action, err)
				case !ok:
					return m.failure(app.ExitNotFound, "the map has no such key")
				case m.Output == app.FormatJSON:
					return m.PrintJSONLine(app.NewBytesJSON(value))
				case raw:
					return m.PrintText(string(value))
				}
				return m.PrintText(string(value) + "\n")
			})
		},
	}
	cmd.Flags().BoolVar(&raw, "raw", false, "do not print a trailing newline")
	return cmd
}

func (m *mapRun) putCommand() *cobra.Command {
	var absent bool
	var old string
	cmd := &cobra.Command{
		Use:   "put [--if-absent|--if OLD] [--idle-timeout DUR] MAP KEY VALUE",
		Short: "Set the value of a key",
		Long: `Set the value of a key. If VALUE is -, the value is read from standard input. Use
--if-absent to set the key only if it does not exist, or --if to set it only if its
current value is OLD.

Exit codes: 0 success, 1 the --if or --if-absent condition was not met,
5 rejected by the cluster, or not valid JSON (with --codec json).`,
		Example: `  coordctl map put config mode fast
  coordctl map put --if-absent claims job-7 "$(hostname)"
  coordctl map put --idle-timeout 1d uploads/42 state begun
  coordctl map put --if slow config mode fast`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(3, 3),
	}
	cmd.Flags().Var(&m.idle, "idle-timeout", "delete the map and its entries after this long without reads or writes; applies only on creation")
	cmd.Flags().BoolVar(&absent, "if-absent", false, "set the key only if it does not exist")
	cmd.Flags().StringVar(&old, "if", "", "set the key only if its current value is `OLD`")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		compare := cmd.Flags().Changed("if")
		if absent && compare {
			return app.UsageError(cmd, "--if-absent and --if cannot be combined")
		}
		value := []byte(args[2])
		if args[2] == "-" {
			var err error
			if value, err = io.ReadAll(io.LimitReader(m.Stdin, core.MaxElement+1)); err != nil {
				return &app.Failure{Action: "map put", Reason: "read stdin: " + err.Error(), Code: app.ExitFailed}
			}
		}
		return m.withMap(cmd, args, func(ctx context.Context) error {
			// Skip the encoding check for an oversized value. It was truncated when read, and will be rejected as too
			// large.
			if len(value) <= core.MaxElement {
				if err := checkEncoding(m.action, m.codec, "the value", value, jsonValueHint); err != nil {
					return err
				}
			}
			ctx, cancel := m.WithAnswerTimeout(ctx)
			defer cancel()
			switch {
			case absent:
				_, exists, err := m.entries.LoadOrStoreContext(ctx, args[1], value)
				if err == nil && exists {
					return m.failure(app.ExitFailed, "the key already exists")
				}
				return app.SessionError(m.action, err)
			case compare:
				swapped, err := m.entries.CompareAndSwapContext(ctx, args[1], []byte(old), value)
				if err == nil && !swapped {
					return m.failure(app.ExitFailed, "the current value is not "+display.Quote(old))
				}
				return app.SessionError(m.action, err)
			}
			return app.SessionError(m.action, m.entries.StoreContext(ctx, args[1], value))
		})
	}
	return cmd
}

func (m *mapRun) deleteCommand() *cobra.Command {
	var old string
	cmd := &cobra.Command{
		Use:   "delete [--if OLD] MAP KEY",
		Short: "Delete a key",
		Long: `Delete a key. With --if, the key is deleted only if its current value is OLD. To delete
the whole map, use "coordctl delete map MAP".

Exit codes: 0 deleted, 1 the value is not OLD, 3 key not found.`,
		Example:               `  coordctl map delete config mode`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(2, 2),
	}
	cmd.Flags().StringVar(&old, "if", "", "delete the key only if its current value is `OLD`")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return m.withMap(cmd, args, func(ctx context.Context) error {
			ctx, cancel := m.WithAnswerTimeout(ctx)
			defer cancel()
			if cmd.Flags().Changed("if") {
				deleted, err := m.entries.CompareAndDeleteContext(ctx, args[1], []byte(old))
				if err == nil && !deleted {
					return m.failure(app.ExitFailed, "the current value is not "+display.Quote(old))
				}
				return app.SessionError(m.action, err)
			}
			_, exists, err := m.entries.LoadAndDeleteContext(ctx, args[1])
			if err == nil && !exists {
				return m.failure(app.ExitNotFound, "the map has no such key")
			}
			return app.SessionError(m.action, err)
		})
	}
	return cmd
}

func (m *mapRun) listCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "list MAP",
		Short: "Print all keys and values",
		Long: `Print a consistent snapshot of a map's keys and values, sorted by key.

Exit codes: 0 success, even if the map is empty.`,
		Example:               `  coordctl map list config -o json`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return m.withMap(cmd, args, func(ctx context.Context) error {
				ctx, cancel := m.WithAnswerTimeout(ctx)
				defer cancel()
				entries := []entryJSON{}
				for e, err := range m.entries.All(ctx) {
					if err != nil {
						return app.SessionError(m.action, err)
					}
					entries = append(entries, newEntryJSON(e))
				}
				return m.PrintResult(struct {
					Entries []entryJSON `json:"entries"`
				}{entries}, func(t *app.Table) {
					t.Row("KEY", "VALUE")
					for _, e := range entries {
						t.Row(m.ShortenName(e.Key), m.ShortenText(e.String()))
					}
				})
			})
		},
	}
}

type entryJSON struct {
	Key       string `json:"key"`
	KeyBase64 string `json:"key_base64,omitempty"` // set if the key is not UTF-8, which JSON cannot represent
	app.BytesJSON
	Revision string `json:"revision"`
}

func newEntryJSON(e client.Entry[string, []byte]) entryJSON {
	return entryJSON{e.Key, app.NewBytesJSON([]byte(e.Key)).Base64, app.NewBytesJSON(e.Value), strconv.FormatUint(uint64(e.Revision), 10)}
}

func (m *mapRun) watchCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "watch MAP",
		Short: "Print all keys and values, then watch for changes",
		Long: `Print all keys and values, followed by a "synced" line, then print each change until
interrupted.

Each line contains "stored" or "deleted", the revision, the key and the value. A deleted
key is shown with its last value. With -o json, each line is a JSON object.

If changes were missed, for example during an outage, coordctl prints a warning to
standard error and lists all keys and values again.`,
		Example: `  coordctl map watch config
  coordctl map watch config -o json`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return m.withMap(cmd, args, func(ctx context.Context) error { return m.UntilReaderGone(ctx, m.watch) })
		},
	}
}

func (m *mapRun) watch(ctx context.Context) error {
	var retrier app.Retrier // outside the loop, so that it remembers earlier successes when the watch restarts
	for {
		for e, err := range m.entries.Watch(ctx, 0) {
			switch {
			case errors.Is(err, client.ErrSkipped):
				fmt.Fprintf(m.Log(), "coordctl: %s: some changes were missed; the current entries follow\n", m.action)
			case retrier.Retry(ctx, m.Log(), m.action, err):
			case ctx.Err() != nil:
				return context.Cause(ctx)
			case err != nil:
				return app.SessionError(m.action, err)
			default:
				retrier.Succeeded()
				if err := m.printEvent(e); err != nil {
					return err
				}
			}
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}

func (m *mapRun) printEvent(e client.Event[string, []byte]) error {
	event := map[client.EventType]string{
		client.EventStored: "stored", client.EventDeleted: "deleted", client.EventSynced: "synced",
	}[e.Type]
	v := newEntryJSON(e.Entry)
	switch {
	case m.Output == app.FormatJSON && e.Type == client.EventSynced:
		return m.PrintJSONLine(struct {
			Type     string `json:"type"`
			Revision string `json:"revision"`
		}{event, v.Revision})
	case m.Output == app.FormatJSON:
		return m.PrintJSONLine(struct {
			Type string `json:"type"`
			entryJSON
		}{event, v})
	case e.Type == client.EventSynced:
		return m.PrintText(event + " " + v.Revision + "\n")
	}
	return m.PrintText(event + " " + v.Revision + " " + display.QuoteFull(v.Key) + " " + display.QuoteFull(v.String()) + "\n")
}
