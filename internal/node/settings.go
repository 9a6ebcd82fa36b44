package node

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"coordd.dev/internal/node/peer"
)

const envPrefix = "COORDD_"

// Load completes and validates the settings, after the command line was parsed into the flags that
// [Config.AddFlags] has added. Settings that the command line does not have come from environ, or else from
// the file of --config. The warnings are about variables that are no settings. Under [Serve], a node reads
// the same sources again at each SIGHUP.
func (c *Config) Load(flags *pflag.FlagSet, environ []string) (warnings []string, err error) {
	source := newSettingsSource(flags, environ)
	if warnings, err = mergeSettings(flags, environ); err != nil {
		return nil, err
	}
	if err := c.Validate(); err != nil {
		return nil, err
	}
	source.level.Set(c.LogLevel)
	c.source = source
	return warnings, nil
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
			warnings = append(warnings, "environment variable "+key+" is not a setting of coordd")
		case !f.Changed:
			if err := flags.Set(f.Name, value); err != nil {
				errs = append(errs, fmt.Errorf("environment variable %s: %w", key, err))
			}
		}
	}
	slices.Sort(warnings)
	if f := flags.Lookup("config"); f != nil && f.Value.String() != "" {
		errs = append(errs, mergeFile(flags, f.Value.String()))
	}
	return warnings, errors.Join(errs...)
}

// mergeFile sets flags from a JSON file.
func mergeFile(flags *pflag.FlagSet, path string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("read config: %w", err)
	}
	data = bytes.TrimPrefix(data, []byte("\ufeff")) // some editors write a byte order mark
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	var settings map[string]any
	if err := d.Decode(&settings); err != nil {
		if wrongType, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			err = fmt.Errorf("the file contains a JSON %s, but must contain an object such as {\"name\": \"n1\"}", wrongType.Value)
		} else if len(bytes.TrimSpace(data)) == 0 {
			err = errors.New("the file is empty")
		}
		return fmt.Errorf("read config: %s: line %d: %w", path, errorLine(data, d, err), err)
	}
	if d.More() {
		return fmt.Errorf("read config: %s: more than one JSON object", path)
	}
	var errs []error
	for key, value := range settings {
		if err := setFromFile(flags, key, value); err != nil {
			errs = append(errs, fmt.Errorf("read config: %s: %q: %w", path, key, err))
		}
	}
	slices.SortFunc(errs, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return errors.Join(errs...)
}

// errorLine returns the line at which the decoder failed, from 1.
func errorLine(data []byte, d *json.Decoder, err error) int {
	offset := d.InputOffset()
	var syntax *json.SyntaxError
	if errors.As(err, &syntax) {
		offset = syntax.Offset
	}
	return 1 + bytes.Count(data[:min(offset, int64(len(data)))], []byte("\n"))
}

// setFromFile sets a flag to the value of a key in the file, unless the flag is set already.
func setFromFile(flags *pflag.FlagSet, key string, value any) error {
	f := flags.Lookup(key)
	if f == nil || key == "help" || key == "config" {
		return errors.New("no such setting; the keys are the names of the flags, without --: see coordd --help")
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
