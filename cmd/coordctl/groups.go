package main

import (
	"slices"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
)

// groupCommands groups the commands in "coordctl --help" by task.
func groupCommands(root *cobra.Command) {
	for _, g := range []struct {
		title    string
		commands []string
	}{
		{"Run commands under coordination:", []string{"lock", "sem", "limit", "elect", "shards", "once", "cron"}},
		{"Share work and data:", []string{"send", "recv", "close", "retry-policy", "redrive", "job", "waitgroup", "map"}},
		{"Inspect holders and waiters:", []string{"get", "describe", "explain", "top"}},
		{"Operate a cluster:", []string{"status", "usage", "debug", "member", "session", "unlock", "delete", "purge", "snapshot", "upgrade", "cert", "token", "can-i", "bench"}},
	} {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
		for _, cmd := range root.Commands() {
			if slices.Contains(g.commands, cmd.Name()) {
				cmd.GroupID = g.title
			}
		}
	}
}

// checkHelpTopic makes "coordctl help" report an unknown command, instead of showing the help for a
// different one.
func checkHelpTopic(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	help, _, err := root.Find([]string{"help"})
	if err != nil {
		return
	}
	help.Annotations = map[string]string{app.NeedsNoCluster: ""}
	help.Args = func(_ *cobra.Command, args []string) error {
		topic, rest, err := root.Find(args)
		if err == nil && topic.HasSubCommands() {
			return app.UnknownCommand(topic, rest)
		}
		return err
	}
}

// commandSynonyms maps each command path to the names that other programs use for that command.
func commandSynonyms() map[string][]string {
	return map[string][]string{
		"coordctl lock":           {"flock", "mutex", "acquire", "run", "exec"},
		"coordctl sem":            {"semaphore"},
		"coordctl limit":          {"limiter", "rate", "ratelimit", "rate-limit", "throttle"},
		"coordctl redrive":        {"requeue", "retry", "replay", "dlq"},
		"coordctl retry-policy":   {"policy"},
		"coordctl elect":          {"election", "leader", "campaign"},
		"coordctl shards":         {"partition", "partitions"},
		"coordctl cron":           {"crontab", "schedule", "timer"},
		"coordctl send":           {"publish", "push", "enqueue"},
		"coordctl recv":           {"receive", "consume", "pop", "dequeue"},
		"coordctl job":            {"jobs", "queue", "peek"},
		"coordctl job ls":         {"get"},
		"coordctl job rm":         {"del", "cancel"},
		"coordctl waitgroup":      {"wg"},
		"coordctl get":            {"ls", "list", "show"},
		"coordctl delete":         {"del"},
		"coordctl purge":          {"clear", "flush", "drain"},
		"coordctl usage":          {"quota", "quotas", "df", "du"},
		"coordctl status":         {"health", "info", "endpoint", "cluster"},
		"coordctl can-i":          {"auth", "rights", "permissions", "whoami"},
		"coordctl bench":          {"benchmark", "perf", "load"},
		"coordctl session":        {"lease", "sessions"},
		"coordctl unlock":         {"release", "revoke", "break", "steal"},
		"coordctl session ls":     {"get"},
		"coordctl session revoke": {"rm", "delete", "kill", "end", "unlock"},
		"coordctl member":         {"node", "peer", "members"},
		"coordctl member ls":      {"get"},
		"coordctl member rm":      {"leave"},
		"coordctl member add":     {"join"},
		"coordctl snapshot":       {"backup", "restore", "save"},
		"coordctl map list":       {"keys"},
		"coordctl map put":        {"set"},
		"coordctl map delete":     {"del"},
	}
}

// addSynonyms makes cobra suggest a command when the user types one of its synonyms. Alternative spellings
// of the same verb, such as ls and list, become aliases.
func addSynonyms(cmd *cobra.Command) {
	for _, names := range [][]string{{"ls", "list"}, {"rm", "remove", "delete"}} {
		if i := slices.Index(names, cmd.Name()); i >= 0 {
			cmd.Aliases = slices.Delete(names, i, i+1)
		}
	}
	cmd.SuggestFor = commandSynonyms()[cmd.CommandPath()]
	for _, sub := range cmd.Commands() {
		addSynonyms(sub)
	}
}
