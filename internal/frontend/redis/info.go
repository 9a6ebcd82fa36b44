package redis

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// redisVersion is the Redis version that the port reports (rule R14). With a lower version, StackExchange.Redis
// would release locks with WATCH and MULTI instead of DELEX.
const redisVersion = "8.4.0"

// info implements INFO [section ...]. The reply includes the fields that clients check to decide whether they
// can use a server.
func (c *conn) info(_ context.Context, args []string) error {
	p := c.port
	var sections []string
	add := func(name string, fields ...string) {
		asksFor := func(arg string) bool {
			return slices.Contains([]string{upper(name), "DEFAULT", "ALL", "EVERYTHING"}, upper(arg))
		}
		if len(args) == 0 || slices.ContainsFunc(args, asksFor) {
			sections = append(sections, "# "+name+"\r\n"+strings.Join(fields, "\r\n")+"\r\n")
		}
	}
	add("Server", "redis_version:"+redisVersion, "redis_mode:standalone", "coordd_version:"+p.cfg.Version,
		fmt.Sprintf("uptime_in_seconds:%d", time.Since(p.started)/time.Second))
	add("Clients", fmt.Sprintf("connected_clients:%d", p.conns.len()))
	add("Memory", "maxmemory_policy:noeviction")
	if p.unavailable() == nil {
		add("Persistence", "loading:0")
	} else {
		add("Persistence", "loading:1")
	}
	add("Replication", "role:master", "connected_slaves:0")
	add("Cluster", "cluster_enabled:0")
	c.out.Text(strings.Join(sections, "\r\n"))
	return nil
}

// describeCommands implements COMMAND, and COMMAND COUNT, LIST, INFO [name ...] and DOCS [name ...].
func (c *conn) describeCommands(_ context.Context, args []string) error {
	table := &c.port.commands
	if len(args) == 0 {
		args = []string{"INFO"}
	}
	switch sub, names := upper(args[0]), args[1:]; {
	case sub == "COUNT" && len(names) == 0:
		c.out.Int(int64(len(table.all)))
	case sub == "COUNT":
		return wrongArity("command|count")
	case sub == "LIST" && len(names) == 0:
		c.out.Array(len(table.all))
		for _, cmd := range table.all {
			c.out.Bulk(strings.ToLower(cmd.name))
		}
	case sub == "LIST":
		return errSyntax
	case sub == "INFO":
		commands := table.named(names)
		c.out.Array(len(commands))
		for _, cmd := range commands {
			c.writeCommandInfo(cmd)
		}
	case sub == "DOCS":
		commands := slices.DeleteFunc(table.named(names), func(cmd *command) bool { return cmd.run == nil })
		c.out.Map(len(commands))
		for _, cmd := range commands {
			c.writeCommandDocs(cmd)
		}
	default:
		return unknownSubcommand(args[0])
	}
	return nil
}

// named returns a new slice with the table entry for each name, or with all commands if names is empty.
func (t *commandTable) named(names []string) (commands []*command) {
	if len(names) == 0 {
		return slices.Clone(t.all)
	}
	for _, name := range names {
		commands = append(commands, t.find(name))
	}
	return commands
}

// describe returns the flags of a command, and the positions of its first and last key. Position -1 means the last
// argument.
func (a access) describe() (flags []string, first, last int64) {
	switch a {
	case anybody:
		return []string{"no_auth"}, 0, 0
	case readsKey:
		return []string{"readonly"}, 1, 1
	case readsKeys:
		return []string{"readonly"}, 1, -1
	case writesKey:
		return []string{"write"}, 1, 1
	case writesKeys:
		return []string{"write"}, 1, -1
	case runsScript:
		return []string{"movablekeys"}, 0, 0
	default:
		return nil, 0, 0
	}
}

func (c *conn) writeCommandInfo(cmd *command) {
	if cmd.run == nil {
		c.out.Nil()
		return
	}
	flags, first, last := cmd.access.describe()
	c.out.Array(10)
	c.out.Bulk(strings.ToLower(cmd.name))
	c.out.Int(int64(cmd.arity))
	c.out.Set(len(flags))
	for _, flag := range flags {
		c.out.Status(flag)
	}
	c.out.Int(first)
	c.out.Int(last)
	c.out.Int(first) // the step between keys
	for range 4 {    // ACL categories, tips, key specifications, subcommands
		c.out.Set(0)
	}
}

func (c *conn) writeCommandDocs(cmd *command) {
	group := "generic"
	if cmd.access == anybody || cmd.access == noKeys {
		group = "connection"
	}
	c.out.Bulk(strings.ToLower(cmd.name))
	c.out.Map(3)
	for _, s := range []string{"summary", cmd.summary, "group", group, "arguments"} {
		c.out.Bulk(s)
	}
	if cmd.usage == "" {
		c.out.Array(0)
		return
	}
	c.out.Array(1) // one argument whose name is the whole usage; redis-cli only prints it
	c.out.Map(2)
	for _, s := range []string{"name", cmd.usage, "type", "string"} {
		c.out.Bulk(s)
	}
}
