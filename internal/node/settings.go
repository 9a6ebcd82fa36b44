package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"golang.org/x/net/http/httpproxy"

	"coordd.dev/internal/input"
	"coordd.dev/internal/node/peer"
)

const envPrefix = "COORDD_"

// Load completes and validates the settings, after the command line was parsed into the flags that
// [Config.AddFlags] has added. Settings that the command line does not have come from environ, or else from
// the file of --config. [Serve] logs what is doubtful in them, and reads the same sources again at each SIGHUP.
func (c *Config) Load(flags *pflag.FlagSet, environ []string) (err error) {
	source := newSettingsSource(flags, environ)
	if source.warnings, err = mergeSettings(flags, environ); err != nil {
		return err
	}
	if err := c.Validate(); err != nil {
		return err
	}
	source.level.Set(c.LogLevel)
	c.source = source
	return nil
}

// mergeSettings sets all flags that the command line does not have, from the environment or else
// from the file of --config.
//
// An unknown key in the file is an error. An unknown variable is only a warning, because it need not
// be a mistake: Kubernetes adds variables such as COORDD_PORT to each pod if a Service is named
// coordd.
func mergeSettings(flags *pflag.FlagSet, environ []string) (warnings []string, err error) {
	var errs []error
	for _, kv := range environ {
		key, value, _ := strings.Cut(kv, "=")
		if !strings.HasPrefix(key, envPrefix) || value == "" {
			continue
		}
		name := strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(key, envPrefix), "_", "-"))
		f := flags.Lookup(name)
		switch {
		case f == nil || f.Name == "help":
			warnings = append(warnings, "environment variable "+key+" is not a coordd setting")
		case !f.Changed:
			if err := flags.Set(f.Name, value); err != nil {
				errs = append(errs, fmt.Errorf("environment variable %s: %w", key, err))
			}
		}
	}
	slices.Sort(warnings)
	if f := flags.Lookup("config"); f != nil && f.Value.String() != "" {
		doubts, err := mergeFile(flags, f.Value.String())
		warnings, errs = append(warnings, doubts...), append(errs, err)
	}
	return warnings, errors.Join(errs...)
}

// mergeFile sets flags from a JSON file.
func mergeFile(flags *pflag.FlagSet, path string) (warnings []string, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read config: %w", err)
	}
	var settings map[string]any
	doc, err := input.ParseJSON(data)
	if err == nil {
		err = doc.Decode(&settings)
	}
	if err != nil {
		return nil, fmt.Errorf("read config: %s: %w", path, err)
	}
	for _, doubt := range doc.Doubts {
		warnings = append(warnings, fmt.Sprintf("%s: %v; edit the file to remove the ambiguity", path, doubt))
	}
	var errs []error
	for _, m := range doc.Root.Children {
		value, first := settings[m.Key]
		if delete(settings, m.Key); !first {
			continue
		}
		if err := setFromFile(flags, m.Key, value); err != nil {
			errs = append(errs, fmt.Errorf("read config: %s: line %d: %q: %w", path, doc.Root.Member(m.Key).Line, m.Key, err))
		}
	}
	return warnings, errors.Join(errs...)
}

// setFromFile sets a flag to the value of a key in the file, unless the flag is set already.
func setFromFile(flags *pflag.FlagSet, key string, value any) error {
	f := flags.Lookup(key)
	if f == nil || key == "help" || key == "config" {
		return errors.New("no such setting; use a flag name without the leading dashes. To list the flags, run: coordd --help")
	}
	text, err := flagText(value)
	if err != nil || f.Changed {
		return err
	}
	return flags.Set(key, text)
}

// flagText returns a JSON value as it would be on the command line.
func flagText(value any) (string, error) {
	switch v := value.(type) {
	case string:
		return v, nil
	case bool:
		return strconv.FormatBool(v), nil
	case json.Number:
		return v.String(), nil
	case []any:
		list := make([]string, len(v))
		for i, e := range v {
			s, ok := e.(string)
			if !ok {
				return "", errors.New("must be a list of strings")
			}
			list[i] = s
		}
		return strings.Join(list, ","), nil
	default:
		return "", errors.New("must be a string, a number, true, false, or a list of strings")
	}
}

// bypassProxy makes the etcd members in the nodes connect to each other directly, even if the
// environment names a proxy. etcd has no option for this: it uses net/http, which reads the
// environment once. If traces or metrics are exported, which may need the proxy, only the nodes of
// --join are excepted from it.
func (c *Config) bypassProxy() error {
	if c.Engine != EngineEtcd || !c.Etcd.embedded() {
		return nil
	}
	c.proxy = httpproxy.FromEnvironment() // for token issuers
	direct := "*"
	if anySet("OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_METRICS_ENDPOINT") {
		join, err := peer.ParseJoin(c.Join)
		if err != nil {
			return fmt.Errorf("read --join: %w", err)
		}
		direct = strings.Join(append(join, os.Getenv("NO_PROXY"), os.Getenv("no_proxy")), ",")
	}
	// It depends on the version of net/http which of the two names it reads first.
	if err := errors.Join(os.Setenv("NO_PROXY", direct), os.Setenv("no_proxy", direct)); err != nil {
		return fmt.Errorf("bypass proxy: %w", err)
	}
	return nil
}
