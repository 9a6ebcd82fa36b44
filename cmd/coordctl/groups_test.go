package main

import (
	"slices"
	"testing"

	"github.com/spf13/cobra"
)

// If any group has a subcommand with one of these names, the other names select the same subcommand.
func TestEquivalentCommandNames(t *testing.T) {
	checked := 0
	var check func(group *cobra.Command)
	check = func(group *cobra.Command) {
		for _, cmd := range group.Commands() {
			for _, names := range [][]string{{"ls", "list"}, {"rm", "remove", "delete"}} {
				if !slices.Contains(names, cmd.Name()) {
					continue
				}
				checked++
				for _, name := range names {
					if found, _, err := group.Find([]string{name}); found != cmd {
						t.Errorf("%s %s does not run %s: %v", group.CommandPath(), name, cmd.CommandPath(), err)
					}
				}
			}
			check(cmd)
		}
	}
	check(rootCommandOfTest())
	if checked == 0 {
		t.Error("no command was checked")
	}
}
