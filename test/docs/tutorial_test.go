//go:build linux

package docs

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/markdown"
	"coordd.dev/internal/testenv/ports"
)

const (
	enter = "\n"
	ctrlZ = "\x1a"
)

// The test follows docs/tutorial.md in three terminals. It changes only the ports and the data directory.
func TestTutorial(t *testing.T) {
	testenv.Needs(t, "bash", "make")
	page := readTutorial(t)
	one, two, three := openTerminal(t), openTerminal(t), openTerminal(t)

	// Start a cluster.
	one.run(page.command())
	setup := page.command()
	for _, terminal := range []*terminal{one, two, three} {
		terminal.run(setup)
	}
	one.run(page.command())
	one.run("until coordctl status 2>&1 | grep -q '3 of 3'; do sleep 0.1; done") // "a few seconds"
	one.run(page.command()).shows(page.output())

	// Take a lock, and inspect the waiter.
	two.start(page.command()).shows(page.output())
	three.start(page.command()).shows(page.output())
	one.run(page.command()).shows(page.output())

	// Kill the leader.
	one.run(page.command())
	one.start("wait %1").awaitPrompt() // the shell would otherwise report the death in the next command's output
	one.run(page.command()).shows(page.output())
	two.press(enter).finish()
	three.finish().shows(page.output())

	// Pause the holder.
	two.start(page.command()).shows(page.output())
	two.press(ctrlZ).awaitPrompt()
	three.start(page.command()).shows(page.output())
	three.press(enter).finish().shows(page.output())
	two.start(page.command()).shows("tutorial " + page.dir + "/account 10")
	two.press(enter).awaitPrompt().shows(page.output())
	if account, err := os.ReadFile(page.dir + "/account"); err != nil || strings.Fields(string(account))[0] != "5" {
		t.Errorf("the account contains %q, error %v; want a balance of 5", account, err)
	}

	// Test the failure, and clean up.
	one.run(page.command()).shows(page.output())
	one.run(page.command())
	if len(page.blocks) > 0 {
		t.Errorf("the test has not reached line %d of the tutorial", page.blocks[0].Line)
	}
}

// The tutorial's Go code is quoted from the program that it runs.
func TestTutorialQuotesExample(t *testing.T) {
	var source string
	for _, file := range tracked(t, "examples/tutorial/*.go") {
		source += read(t, file)
	}
	blocks := readPage(t, "docs/tutorial.md").Code("go")
	for _, block := range blocks {
		if !strings.Contains(squeeze(source), squeeze(block)) {
			t.Errorf("examples/tutorial does not contain:\n%s", block)
		}
	}
	if len(blocks) < 3 {
		t.Errorf("only %d samples were found", len(blocks))
	}
}

// A tutorial hands out the page's commands and outputs in order.
type tutorial struct {
	t      *testing.T
	blocks []markdown.Block // those that remain
	dir    string           // replaces the page's data directory
	ports  []string         // replace the page's ports: three per node
}

func readTutorial(t *testing.T) *tutorial {
	t.Helper()
	reserved, err := ports.Reserve(9)
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, reserved.Close()) })
	page := &tutorial{t: t, dir: filepath.Join(t.TempDir(), "tutorial")}
	page.blocks = slices.DeleteFunc(readPage(t, "docs/tutorial.md").Blocks, func(b markdown.Block) bool { return b.Language == "go" })
	for _, address := range reserved.Addresses() {
		page.ports = append(page.ports, strings.TrimPrefix(address, "127.0.0.1:"))
	}
	return page
}

func (p *tutorial) next(language string) string {
	p.t.Helper()
	if len(p.blocks) == 0 || p.blocks[0].Language != language {
		p.t.Fatalf("the tutorial should continue with a block of %s, but has: %+v", language, p.blocks)
	}
	block := p.blocks[0]
	p.blocks = p.blocks[1:]
	return block.Code
}

func (p *tutorial) output() string { return p.next("text") }

// tutorialPort matches a port such as 7721 or 77${n}1. Its last digits are the node, from 1, and that node's port, from 0.
var tutorialPort = regexp.MustCompile(`:77(\d|\$\{n\})(\d)`)

func (p *tutorial) command() string {
	command := strings.ReplaceAll(p.next("sh"), "coordd-data/tutorial", p.dir)
	return tutorialPort.ReplaceAllStringFunc(command, func(port string) string {
		m := tutorialPort.FindStringSubmatch(port)
		i := int(m[2][0] - '0')
		if node, err := strconv.Atoi(m[1]); err == nil {
			return ":" + p.ports[3*(node-1)+i]
		}
		return fmt.Sprintf(":$((n == 1 ? %s : n == 2 ? %s : %s))", p.ports[i], p.ports[3+i], p.ports[6+i])
	})
}
