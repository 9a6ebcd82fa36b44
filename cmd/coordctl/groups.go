package main

import (
	"slices"

	"github.com/spf13/cobra"
)

// groupCommands sorts the list of commands in coordctl --help by what a user wants to do.
func groupCommands(root *cobra.Command) {
	for _, g := range []struct {
		title    string
		commands []string
	}{
		{"Run a command when it is its turn:", []string{"lock", "sem", "limit", "elect", "once", "cron"}},
		{"Share work and data:", []string{"send", "recv", "close", "retry-policy", "redrive", "waitgroup", "map"}},
		{"See who holds what, and who waits:", []string{"get", "describe", "explain", "top"}},
		{"Operate a cluster:", []string{"status", "debug", "member", "session", "unlock", "delete", "snapshot", "cert", "token", "bench"}},
	} {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
		for _, cmd := range root.Commands() {
			if slices.Contains(g.commands, cmd.Name()) {
				cmd.GroupID = g.title
			}
		}
	}
}

// checkHelpTopic lets coordctl help report an unknown command, instead of showing the help of another one.
func checkHelpTopic(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	help, _, err := root.Find([]string{"help"})
	if err != nil {
		return
	}
	help.Annotations = map[string]string{needsNoCluster: ""}
	help.Args = func(_ *cobra.Command, args []string) error {
		topic, rest, err := root.Find(args)
		if err == nil && topic.HasSubCommands() {
			return unknownCommand(topic, rest)
		}
		return err
	}
}
