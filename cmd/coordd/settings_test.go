package main

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"coordd.dev/internal/node"
	"coordd.dev/internal/testenv"
)

var update = flag.Bool("update", false, "rewrite docs/settings.md")

const settingsIntro = `# Settings

<!-- Generated from coordd's flags by "make generate". Do not edit. -->

Set each option with a flag, with an environment variable, or in a configuration file. A flag overrides the environment, and the environment
overrides the file. The file is a JSON object whose keys are flag names without the leading dashes, and it may contain comments
([example](install.md#configure-three-nodes)). After a change, [check the settings](operations.md#check-the-settings) and restart the node.

| flag, variable | default | meaning |
|---|---|---|
`

// docs/settings.md lists the current flags.
func TestSettingsPage(t *testing.T) {
	const file = "../../docs/settings.md"
	want := settingsPage()
	if *update {
		testenv.Must(t, os.WriteFile(file, []byte(want), 0o600))
	}
	got, err := os.ReadFile(file)
	testenv.Must(t, err)
	if string(got) != want {
		t.Error("docs/settings.md is out of date; run make generate")
	}
}

func settingsPage() string {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(node.Config).AddFlags(flags)
	hideHostName(flags)

	var page strings.Builder
	page.WriteString(settingsIntro)
	flags.VisitAll(func(f *pflag.Flag) {
		variable := "COORDD_" + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
		value := ""
		if f.DefValue != "" && f.DefValue != "false" {
			value = "`" + f.DefValue + "` "
		}
		_, help := pflag.UnquoteUsage(f)
		help = strings.ReplaceAll(help, "|", `\|`)
		fmt.Fprintf(&page, "| `--%s`<br>`%s` | %s| %s |\n", f.Name, variable, value, help)
	})
	return page.String()
}
