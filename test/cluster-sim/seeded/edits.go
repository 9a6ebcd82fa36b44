package seeded

import (
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"coordd.dev/test/overlay"
)

// Tag is the build tag of programs that are built with Edits.
const Tag = "seeded"

// The files that are added to Go's packages.
var (
	//go:embed runtime.go.txt
	runtimeFile string
	//go:embed maps.go.txt
	mapsFile string
	//go:embed sync.go.txt
	syncFile string
	//go:embed time.go.txt
	timeFile string
)

// Edits returns the changes to Go's sources, which are in the directory src. The paths are relative to it.
func Edits(src string) ([]overlay.Edit, error) {
	const inlineHash = "if memHashAESImplemented && UseAeshash {" // the functions for small keys do not call the type's hasher
	hashes := strings.NewReplacer("typ.Hasher(", "seededHash(typ, ", inlineHash, "if seededCollides(typ, m.seed) { hash = 0 } else "+inlineHash)
	var edits []overlay.Edit
	for _, name := range []string{"map", "table", "runtime", "runtime_fast32", "runtime_fast64"} {
		file := "internal/runtime/maps/" + name + ".go"
		text, err := os.ReadFile(filepath.Join(src, file))
		if err != nil {
			return nil, fmt.Errorf("read Go's sources: %w", err)
		}
		edits = append(edits, overlay.Edit{File: file, New: hashes.Replace(string(text))})
	}
	return slices.Concat(edits, tableEdits(), singleEdits()), nil
}

// PacePackage is the only package of the server that the overlay changes, relative to the checkout.
const PacePackage = "internal/server/admission"

// PaceEdits returns the changes that implement [ScalePace]. The paths are relative to the checkout.
func PaceEdits() []overlay.Edit {
	const file = PacePackage + "/pace.go"
	return []overlay.Edit{
		{File: PacePackage + "/seeded.go", New: "package admission; var SeededScale = 1"},
		{File: file, Old: "streams-streamBurst", New: "streams*int64(SeededScale)-streamBurst"},
		{File: file, Old: "limiter.Reserve()", New: "limiter.ReserveN(time.Now(), SeededScale)"},
		{File: "internal/rpc/retry/seeded.go", New: "package retry; var SeededScale int64 = 1"},
		{File: "internal/rpc/retry/spread.go", Old: "sessions-smallFleet", New: "sessions*SeededScale-smallFleet"},
	}
}

// after inserts text after a line.
func after(file, line, text string) overlay.Edit {
	return overlay.Edit{File: file, Old: line + "\n", New: line + "\n" + text + "\n"}
}

// tableEdits give a map's table the largest capacity that fits in a uint16, because a table whose keys all have
// the same hash cannot be split.
func tableEdits() []overlay.Edit {
	const table = "internal/runtime/maps/table.go"
	return []overlay.Edit{
		{File: table, Old: "const maxTableCapacity = 1024", New: "const maxTableCapacity = 32768"},
		{File: table, Old: "t.capacity > math.MaxUint16/maxAvgGroupLoad", New: "t.capacity > math.MaxUint16/2+1"},
		{File: table, Old: "(t.capacity * maxAvgGroupLoad) / abi.MapGroupSlots", New: "t.capacity / abi.MapGroupSlots * maxAvgGroupLoad"},
		{File: table, Old: "(t.capacity*maxAvgGroupLoad)/abi.MapGroupSlots", New: "t.capacity/abi.MapGroupSlots*maxAvgGroupLoad"},
		{File: table, Old: "newCapacity <= maxTableCapacity", New: "t.capacity < maxTableCapacity"},
		after(table, "func (t *table) split(typ *abi.MapType, m *Map) {",
			`if seededCollides(typ, m.seed) { fatal("seeded: a map with pointer or interface keys has too many entries") }`),
	}
}

func singleEdits() []overlay.Edit {
	const proc, random, structs = "runtime/proc.go", "runtime/rand.go", "runtime/runtime2.go"
	const mutex, rwmutex = "sync/mutex.go", "sync/rwmutex.go"
	return []overlay.Edit{
		{File: "runtime/seeded.go", New: runtimeFile},

		// Which goroutine runs.
		after(proc, "func runqput(pp *p, gp *g, next bool) {", "if seededEnqueue(gp) { return }"),
		after(proc, "func schedule() {", "seededSchedule(getg().m.p.ptr())"),
		{File: proc, Old: "\tif preempted && sched.gcwaiting.Load() {", New: "if !preempted && seededGiveWay(gp) {\n} else if preempted && sched.gcwaiting.Load() {"},
		// Clearing a large allocation yields if real time has run out, which is a preemption too.
		after(proc, "func goschedguarded_m(gp *g) {", "if canPreemptM(gp.m) { goschedImpl(gp, true) }"),

		// Yields and stalls.
		{File: "sync/seeded.go", New: syncFile},
		after(structs, "\tvalgrindStackID uintptr", "seededLocks int32"),
		after(proc, "func gdestroy(gp *g) {", "gp.seededProcess, gp.seededLocks = nil, 0"),
		after(mutex, "import (", `"internal/runtime/sys"`),
		after(rwmutex, "import (", `"internal/runtime/sys"`),
		{File: mutex, Old: "func (m *Mutex) Lock() {", New: "//go:noinline\nfunc (m *Mutex) Lock() { seededLock(sys.GetCallerPC())"},
		{File: rwmutex, Old: "func (rw *RWMutex) RLock() {", New: "//go:noinline\nfunc (rw *RWMutex) RLock() { seededLock(sys.GetCallerPC())"},
		{File: mutex, Old: "return m.mu.TryLock()", New: "locked := m.mu.TryLock(); if locked { seededCount(1) }; return locked"},
		after(mutex, "func (m *Mutex) Unlock() {", "seededCount(-1)"),
		after(rwmutex, "func (rw *RWMutex) RUnlock() {", "seededCount(-1)"),

		// The garbage collector runs at any time, so it must not empty pools.
		after("sync/pool.go", "func poolCleanup() {", "if true { return }"),

		// Mutexes in virtual time.
		after(structs, "var isIdleInSynctest = [len(waitReasonStrings)]bool{",
			"waitReasonSyncMutexLock: true, waitReasonSyncRWMutexRLock: true, waitReasonSyncRWMutexLock: true,"),
		after("runtime/sema.go", "func internal_sync_nanotime() int64 {", "if b := getg().bubble; b != nil { return b.now }"),

		// Random numbers, and the order of maps.
		{File: "internal/runtime/maps/seeded.go", New: mapsFile},
		{File: random, Old: "globalRand.state.Init(*seed)", New: "globalRand.state.Init([32]byte{})"},
		after(random, "func rand() uint64 {", "if getg().bubble != nil { return seeded.programs.next() }"),
		after(random, "func maps_rand() uint64 {", "if getg().bubble != nil { return 0x5eeded<<32 | seeded.programs.next()>>32 }"),
		{File: "runtime/select.go", Old: "cheaprandn(uint32(norder + 1))", New: "seededChoice(uint32(norder + 1))"},
		{File: "runtime/time.go", Old: "t.rand = cheaprand()", New: "t.rand = seededBelow(1 << 31)"},

		// A select sets the timers of its channels in the order of their addresses, which differ from run to run.
		after("runtime/chan.go", "\tbubble   *synctestBubble", "serial uintptr"),
		after("runtime/chan.go", "\tc.elemtype = elem", "seeded.channels++; c.serial = seeded.channels"),
		after("runtime/select.go", "func (c *hchan) sortkey() uintptr {", "if gomaxprocs == 1 { return c.serial }"),

		// Most goroutines are short, and would spend a tenth of their time on growing their stacks.
		{File: "runtime/stack.go", Old: "var startingStackSize uint32 = fixedStack", New: "var startingStackSize uint32 = 16 << 10"},

		// Each run is a new process, and would spend another tenth on page faults.
		{File: "runtime/mem_linux.go", Old: "\tif debug.disablethp != 0 {\n", New: "sysHugePageOS(v, n)\nif debug.disablethp != 0 {\n"},

		// The expensive parts of a server's TLS handshake.
		{File: "crypto/tls/seeded.go", New: `package tls; import "net"; var SeededHandshake = func(net.Conn) {}`},
		after("crypto/tls/handshake_server_tls13.go", "func (hs *serverHandshakeStateTLS13) handshake() error {", "SeededHandshake(hs.c.conn)"),
		after("crypto/tls/handshake_server.go", "func (c *Conn) processCertsFromClient(certificate Certificate) error {", "SeededHandshake(c.conn)"),

		// Processes.
		after(structs, "\tbubble  *synctestBubble", "seededProcess *SeededProcess"),
		after(proc, "\t\tnewg.bubble = callergp.bubble", "newg.seededProcess = callergp.seededProcess"),
		after(proc, "func ready(gp *g, traceskip int, next bool) {", "if seededHold(gp) { return }"),
		after("time/sleep.go", "func AfterFunc(d Duration, f func()) *Timer {", "f = inProcess(f)"),
		{File: "time/seeded.go", New: timeFile},
	}
}
