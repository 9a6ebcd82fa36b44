package node

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"coordd.dev/internal/server/audit"
)

// watchFiles checks the files periodically, and handles each SIGHUP, until ctx is cancelled.
func (n *Node) watchFiles(ctx context.Context, files []*reloadedFile, log *audit.Log) {
	var due <-chan time.Time
	if len(files) > 0 {
		due = time.After(fileCheckInterval)
	}
	for {
		select {
		case <-due:
			n.checkFiles(files)
			due = time.After(fileCheckInterval)
		case <-n.hangups:
			n.reload(log)
		case <-ctx.Done():
			return
		}
	}
}

// reload handles SIGHUP. It reopens the audit log even if the settings are invalid, because the log file may
// have been rotated.
func (n *Node) reload(log *audit.Log) {
	n.service.reload(func() {
		n.reopenAuditLog(log)
		if n.cfg.source != nil {
			n.cfg.source.reload(n.logger)
		}
	})
}

// A settingsSource reloads the settings of a running node. It applies only the log level, because no other
// setting can change without a restart.
type settingsSource struct {
	flags   *pflag.FlagSet // the settings that the node was started with
	line    []string       // names of the flags that were set on the command line
	environ []string
	level   *slog.LevelVar // the node's log level

	warnings []string // warnings about the settings at startup
	rejected error    // why the last reload failed; used only by watchFiles
}

// newSettingsSource records which flags were set on the command line. Call it before mergeSettings sets other flags.
func newSettingsSource(flags *pflag.FlagSet, environ []string) *settingsSource {
	s := &settingsSource{flags: flags, environ: environ, level: new(slog.LevelVar)}
	flags.Visit(func(f *pflag.Flag) { s.line = append(s.line, f.Name) })
	return s
}

func (s *settingsSource) reload(logger *slog.Logger) {
	cfg, changed, err := s.read()
	if s.rejected = err; err != nil {
		logger.Error("SIGHUP: the configuration is invalid; keeping the current settings", "err", strings.ReplaceAll(err.Error(), "\n", "; "))
		return
	}
	if old := s.level.Level(); cfg.LogLevel != old {
		s.level.Set(min(old, cfg.LogLevel)) // so that the next line is logged if either level allows it
		logger.Info("SIGHUP: changed the log level", "from", old, "to", cfg.LogLevel)
		s.level.Set(cfg.LogLevel)
	}
	if len(changed) > 0 {
		logger.Warn("SIGHUP: some changed settings need a restart of this node", "settings", strings.Join(changed, ","))
	}
}

// rejection returns an error if the last reload failed and the settings are still invalid. It applies nothing.
func (s *settingsSource) rejection() error {
	if s.rejected != nil {
		_, _, s.rejected = s.read()
	}
	return s.rejected
}

// read returns the current settings. It also lists the settings that have changed since startup but
// require a restart to take effect.
func (s *settingsSource) read() (cfg Config, changed []string, err error) {
	fresh := pflag.NewFlagSet("", pflag.ContinueOnError)
	cfg.AddFlags(fresh)
	for _, name := range s.line {
		if f := fresh.Lookup(name); f != nil {
			if err := f.Value.Set(s.flags.Lookup(name).Value.String()); err != nil {
				return cfg, nil, err
			}
			f.Changed = true
		}
	}
	if _, err := mergeSettings(fresh, s.environ); err != nil {
		return cfg, nil, err
	}
	if err := cfg.Validate(); err != nil {
		return cfg, nil, err
	}
	fresh.VisitAll(func(f *pflag.Flag) {
		if f.Name != "log-level" && f.Value.String() != s.flags.Lookup(f.Name).Value.String() {
			changed = append(changed, f.Name)
		}
	})
	slices.Sort(changed)
	return cfg, changed, nil
}
