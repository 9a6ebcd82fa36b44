package display

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
)

func shardWorker(session uint64) *coordv1.Party {
	return &coordv1.Party{
		SessionId: session, Who: &coordv1.Who{Metadata: map[string]string{"host": fmt.Sprint("h", session)}},
		Note: fmt.Sprint("w", session), Group: core.ShardsGroup, Count: 1, Ttl: durationpb.New(10 * time.Second),
	}
}

// evenSet returns four shards of which the sessions 1 and 2 own two each.
func evenSet() ShardParts {
	p := ShardParts{Name: "mail", Semaphore: &coordv1.Description{Limit: 4, Held: 2, Holders: []*coordv1.Party{shardWorker(1), shardWorker(2)}}}
	for shard := range 4 {
		h := shardWorker(uint64(1 + shard/2))
		h.Value, h.Note, h.Group = h.GetNote(), core.ShardNote(4), ""
		p.Elections = append(p.Elections, &coordv1.ObjectSummary{Name: core.ShardName("mail", shard), Holder: h})
	}
	return p
}

func TestShardSet(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*ShardParts)
		want   []string // the summary, the members, and the first sentence of each finding
	}{
		"standbys, of which one is not listed": {func(p *ShardParts) {
			p.Semaphore.Held, p.Semaphore.Waiting, p.Semaphore.Waiters = 3, 1, []*coordv1.Party{shardWorker(3)}
		}, []string{"4 shards, 2 workers, 2 standbys", "w1 worker 0-1", "w2 worker 2-3", "w3 standby none", "Every shard has an owner, and the set is balanced"}},
		"all gone": {func(p *ShardParts) {
			p.Semaphore, p.Elections = &coordv1.Description{Limit: 4}, nil
		}, []string{"4 shards, 4 without an owner, no worker", "Nobody owns shards 0-3", "No worker is running"}},
		"other names": {func(p *ShardParts) {
			p.Elections[0].Name, p.Elections[2].Name, p.Elections[3].Name = "mail/00", "mail/1/2", "mail/4"
		}, []string{
			"4 shards, 3 without an owner, 2 workers", "w1 worker 1", "w2 worker none", "Nobody owns shards 0, 2-3",
			"Workers with less than their fair share normally acquire free shards immediately",
		}},
		"leaving, and a lock-delay": {func(p *ShardParts) {
			p.Semaphore.Held, p.Semaphore.Holders, p.Elections[3].Holder.Delayed = 1, p.Semaphore.Holders[:1], durationpb.New(time.Minute)
		}, []string{
			"4 shards, 1 without an owner, 1 worker", "w1 worker 0-1", "w2 leaving 2", "Nobody owns shard 3",
			"A lock-delay prevents workers from acquiring shard 3 for up to 1m, because the previous owner may still be working",
			"The set is waiting for h2 (w2) to stop working on shard 2 and leave",
		}},
		"silent and uneven": {func(p *ShardParts) {
			p.Semaphore.Holders[0].Renewed, p.Elections[2].Holder = durationpb.New(7*time.Second), p.Elections[0].Holder
		}, []string{"4 shards, 2 workers", "w1 worker, may be dead 0-2", "w2 worker 3", "h1 (w1) missed a lease renewal and may be dead", "The workers own between 1 and 3 shards"}},
		"a plain leader with a hostile value": {func(p *ShardParts) {
			p.Elections[0].Holder.Note, p.Elections[0].Holder.Value = "", "\x1b[2J\n"
		}, []string{
			"4 shards, 2 workers", "w1 worker 1", "w2 worker 2-3", `"\x1b[2J\n" foreign 0`,
			`The set's objects are being used by h1 ("\x1b[2J\n") for another purpose or with a different shard count, so no worker can acquire shard 0`,
		}},
		"hidden semaphore": {func(p *ShardParts) {
			p.Semaphore, p.SemaphoreHidden = nil, true
		}, []string{"4 shards", "w1 owner 0-1", "w2 owner 2-3", "Every shard has an owner", "To see the workers and standbys, you need read permission on semaphore/mail"}},
		"hidden elections": {func(p *ShardParts) {
			p.Elections, p.ElectionsHidden = nil, true
		}, []string{"4 shards, 2 workers", "w1 worker -", "w2 worker -", "To see which shards have an owner, you need read permission on election/mail/*"}},
	} {
		parts := evenSet()
		c.change(&parts)
		s := NewShardSet(parts)
		got := []string{s.Summary()}
		for i := range s.Members {
			row := s.Table()[i+1]
			got = append(got, row[0]+" "+row[1]+" "+row[5])
		}
		for _, f := range s.Findings() {
			got = append(got, strings.Split(f.Text, ".")[0])
		}
		if diff := cmp.Diff(c.want, got); diff != "" || parts.InUse() != (name != "all gone") {
			t.Errorf("%s: InUse is %v (-want +got):\n%s", name, parts.InUse(), diff)
		}
	}
}

func TestImpossibleNumbersOfShards(t *testing.T) {
	for _, note := range []string{"", "4", "one of 04 shards", "one of 3 shards", "one of 1025 shards", "one of 99999999999999999999 shards"} {
		if s := NewShardSet(ShardParts{Name: "a", Elections: []*coordv1.ObjectSummary{{Name: "a/3", Holder: &coordv1.Party{Note: note}}}}); s != nil {
			t.Errorf("the note %q makes a set of %d shards", note, s.Count)
		}
	}
	if NewShardSet(ShardParts{Semaphore: &coordv1.Description{Limit: 1 << 40}}) != nil {
		t.Error("a huge semaphore makes a set")
	}
}

func TestFirstRanges(t *testing.T) {
	if got, want := FirstRanges([]int{0, 1, 2, 3, 7, 9, 10}, 2), "0-3, 7 and 2 more"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
