package hosts

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"coordd.dev/client"
)

const (
	slots = 4

	// releaseLimit is the time in which the cluster must have applied the last requests of a process that has ended.
	// The samples renew a lease of 30 s every 10 s, so no lease expires within it.
	releaseLimit = 5 * time.Second
)

// checkJournal checks the numbers and the slots, after the servers have stopped.
func (h *host) checkJournal() error {
	journal, err := os.ReadFile(filepath.Join(h.dir, "journal"))
	if err != nil {
		return err
	}
	count, used := 0, [slots]bool{}
	for line := range strings.Lines(string(journal)) {
		var event string
		var value int
		if _, err := fmt.Sscan(line, &event, &value); err != nil {
			return fmt.Errorf("read %q: %w", line, err)
		}
		switch {
		case event == "number":
			if count++; value != count {
				return fmt.Errorf("the count is wrong: request %d got the number %d", count, value)
			}
		case value < 0 || value >= slots:
			return fmt.Errorf("slot %d does not exist", value)
		case event == "begin" && used[value]:
			return fmt.Errorf("slot %d has two users after number %d", value, count)
		default:
			used[value] = event == "begin"
		}
	}
	if used != [slots]bool{} {
		return fmt.Errorf("the work in some slots has not ended: %v", used)
	}
	answered := map[int]bool{}
	for _, number := range h.load.numbers() {
		if answered[number] || number > count {
			return fmt.Errorf("the count is wrong: the journal does not explain the answer %d", number)
		}
		answered[number] = true
	}
	return nil
}

// checkLogs finds exceptions that no request has seen, such as those of a client's own thread or of its exit handler.
func (h *host) checkLogs() error {
	for _, server := range h.servers {
		log, err := os.ReadFile(server.LogFile)
		if err != nil {
			return err
		}
		if _, trace, found := strings.Cut(string(log), "Traceback"); found {
			return fmt.Errorf("server %s has logged an exception%.4000s", server.Name, trace)
		}
	}
	return nil
}

// checkHeld checks that the servers still have the lock that they took at their start.
func (h *host) checkHeld() error {
	if h.running() == "" {
		return nil
	}
	holders, err := h.cluster.holders(client.KindLock, h.running())
	if err == nil && len(holders) < len(h.servers) {
		return fmt.Errorf("running/%s has only the holders %v", h.name, holders)
	}
	return err
}

// checkReleased checks that the processes that have just ended neither hold nor wait for anything.
func (h *host) checkReleased(ended func(pid int) bool) error {
	for began := time.Now(); ; time.Sleep(pollInterval) {
		late := time.Since(began) > releaseLimit
		if err := h.findLeak(ended); err == nil || late {
			return err
		}
	}
}

func (h *host) findLeak(ended func(pid int) bool) error {
	for prefix, kind := range map[string]client.Kind{"running/": client.KindLock, "numbers/": client.KindLock, "printers/": client.KindSemaphore} {
		holders, err := h.cluster.holders(kind, prefix+h.name)
		if err != nil {
			return err
		}
		for _, holder := range holders {
			if pid, err := strconv.Atoi(holder.Metadata["pid"]); err != nil || ended(pid) {
				return fmt.Errorf("after its end, %v still has %s%s", holder, prefix, h.name)
			}
		}
	}
	return nil
}
