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

// Load completes and validates the settings. Call it after parsing the command line into the flags that
// [Config.AddFlags] added. Settings that are not on the command line are taken from environ, and then from the
// --config file. [Serve] logs any warnings about the settings, and reloads the same sources on each SIGHUP.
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

// mergeSettings sets the flags that were not given on the command line. Environment variables take precedence
// over the --config file.
//
// An unknown key in the file is an error. An unknown environment variable is only a warning, because it may not
// be a mistake: if a Kubernetes Service is named coordd, every pod gets variables such as COORDD_PORT.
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
		fileWarnings, err := mergeFile(flags, f.Value.String())
		warnings, errs = append(warnings, fileWarnings...), append(errs, err)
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

// setFromFile sets a flag to a value from the config file, unless the flag is already set.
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

// flagText converts a JSON value to its command-line form.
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

// bypassProxy makes embedded etcd members connect to each other directly, even if the environment configures a proxy.
// etcd has no option for this, so bypassProxy sets NO_PROXY. It must run early, because net/http reads the environment
// only once. Normally, all addresses bypass the proxy. If traces or metrics are exported, the exporter may need the
// proxy, so only the addresses in --join are added to NO_PROXY.
func (c *Config) bypassProxy() error {
	if c.Engine != EngineEtcd || !c.Etcd.embedded() {
		return nil
	}
	c.proxy = httpproxy.FromEnvironment() // keep the original proxy settings for requests to token issuers
	direct := "*"
	if anySet("OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_METRICS_ENDPOINT") {
		join, err := peer.ParseJoin(c.Join)
		if err != nil {
			return fmt.Errorf("read --join: %w", err)
		}
		direct = strings.Join(append(join, os.Getenv("NO_PROXY"), os.Getenv("no_proxy")), ",")
	}
	// Set both names, because their precedence depends on the version of net/http.
	if err := errors.Join(os.Setenv("NO_PROXY", direct), os.Setenv("no_proxy", direct)); err != nil {
		return fmt.Errorf("bypass proxy: %w", err)
	}
	return nil
}
