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

	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/platform/input"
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
// be a mistake: if a Kubernetes Service is named coordd, every pod gets variables such as COORDD_PORT, and a rollback
// leaves the variables of a newer release behind. The exception is a misspelled security setting.
func mergeSettings(flags *pflag.FlagSet, environ []string) (warnings []string, err error) {
	unknown, err := mergeEnvironment(flags, environ)
	errs := []error{err}
	if f := flags.Lookup("config"); f != nil && f.Value.String() != "" {
		errs = append(errs, mergeFile(flags, f.Value.String()))
	}
	for _, key := range unknown {
		if meant := misspelledSetting(flags, key); meant != "" {
			errs = append(errs, fmt.Errorf("environment variable %s is not a coordd setting, but resembles the security setting %s, "+
				"which is not set; rename the variable to %[2]s, or unset it", key, meant))
		} else if strings.HasPrefix(key, envPrefix) {
			warnings = append(warnings, "environment variable "+key+" is not a coordd setting")
		}
	}
	return warnings, errors.Join(errs...)
}

// mergeEnvironment sets flags from environment variables. It returns the sorted names of the variables that are neither
// empty nor settings.
func mergeEnvironment(flags *pflag.FlagSet, environ []string) (unknown []string, err error) {
	type variable struct{ key, value string }
	seen := make(map[string]variable) // by flag name, which ignores the case of a variable's name
	var errs []error
	for _, kv := range environ {
		key, value, _ := strings.Cut(kv, "=")
		if value == "" {
			continue
		}
		name, ours := strings.CutPrefix(key, envPrefix)
		f := flags.Lookup(strings.ToLower(strings.ReplaceAll(name, "_", "-")))
		if !ours || f == nil || f.Name == "help" {
			unknown = append(unknown, key)
			continue
		}
		if other, ok := seen[f.Name]; ok && other.value != value {
			errs = append(errs, fmt.Errorf("environment variables %s and %s set --%s to different values; unset one of them", other.key, key, f.Name))
		}
		seen[f.Name] = variable{key, value}
		if f.Changed {
			continue
		}
		if err := flags.Set(f.Name, value); err != nil {
			errs = append(errs, fmt.Errorf("environment variable %s: %w", key, err))
		}
	}
	slices.Sort(unknown)
	return unknown, errors.Join(errs...)
}

// misspelledSetting returns the variable of the security setting that key most resembles, among those that are off and
// within two edits of it. It returns "" if there is none. The mistake can be in the prefix, as in COORD_CREDENTIALS_FILE.
func misspelledSetting(flags *pflag.FlagSet, key string) (meant string) {
	if key = strings.ToUpper(key); !strings.HasPrefix(key, "COORD") {
		return "" // the variable belongs to another program
	}
	limit := 2
	for _, name := range []string{
		"config", "credentials-file", "client-cert-auth", "metrics-auth", "audit-log", "audit-all", "no-console",
		"cert-file", "key-file", "trusted-ca-file", "peer-cert-file", "peer-key-file", "peer-trusted-ca-file",
		"etcd-username", "etcd-password-file", "etcd-cert-file", "etcd-key-file", "etcd-trusted-ca-file",
	} {
		f, variable := flags.Lookup(name), envPrefix+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
		if distance := input.EditDistance(key, variable); distance <= limit && f.Value.String() == f.DefValue {
			meant, limit = variable, distance-1
		}
	}
	return meant
}

// mergeFile sets flags from a JSON file.
func mergeFile(flags *pflag.FlagSet, path string) error {
	data, err := input.ReadFile(path)
	if err != nil {
		return fmt.Errorf("read config: %w", err)
	}
	var settings map[string]any
	doc, err := input.ParseJSON(data)
	if err == nil {
		err = doc.Decode(&settings)
	}
	if err != nil {
		return fmt.Errorf("read config: %s: %w", path, err)
	}
	var errs []error
	for _, m := range doc.Root.Children {
		if err := setFromFile(flags, m.Key, settings[m.Key]); err != nil {
			errs = append(errs, fmt.Errorf("read config: %s: line %d: %q: %w", path, m.Line, m.Key, err))
		}
	}
	return errors.Join(errs...)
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
