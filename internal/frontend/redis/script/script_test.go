package script

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"coordd.dev/internal/core/keyop"
)

const now = 1_000_000

// withPrefix returns the script whose SHA1 begins with these digits.
func withPrefix(t testing.TB, prefix string) *Script {
	t.Helper()
	for sum, s := range known.bySHA1 {
		if strings.HasPrefix(sum, prefix) {
			return s
		}
	}
	t.Fatalf("no SHA1 begins with %s", prefix)
	return nil
}

func describeOp(op keyop.Op) string {
	verbs := map[keyop.Verb]string{keyop.Take: "take", keyop.ExtendTo: "extend", keyop.ExtendBy: "add", keyop.Read: "read", keyop.Free: "free"}
	text := verbs[op.Verb] + " " + strings.Join(op.Names, ",")
	for _, part := range []struct {
		present bool
		text    string
	}{
		{op.Value != "", "=" + op.Value},
		{op.TTL != 0, " " + op.TTL.String()},
		{op.Match == keyop.MatchValue, " if " + op.Compare},
		{op.Match == keyop.MatchPrefix, " if " + op.Compare + "*"},
		{op.Match == keyop.MatchOwner, " of anyone"},
		{op.If == keyop.IfTTL, " with TTL"},
		{op.All, " all"},
		{op.Reveal, " revealing"},
	} {
		if part.present {
			text += part.text
		}
	}
	return text
}

func describeReply(r Reply) string {
	switch r.Kind {
	case Nil:
		return "nil"
	case Integer:
		return fmt.Sprint(r.Int)
	case Status:
		return "+" + r.Text
	case Bulk:
		return "$" + r.Text
	}
	var items []string
	for _, item := range r.Items {
		items = append(items, describeReply(item))
	}
	return "[" + strings.Join(items, ",") + "]"
}

// outcome returns what an op does to keys that all have this value, or are absent if it is "".
func outcome(op keyop.Op, value string) (keys []keyop.Key) {
	k := keyop.Key{Holder: keyop.HolderKey, Applied: op.Matches("", value), Value: value, Remaining: 700 * ms}
	if value == "" {
		k = keyop.Key{Holder: keyop.HolderNone, Applied: op.Verb == keyop.Take, Created: op.Verb == keyop.Take}
	}
	for range op.Names {
		keys = append(keys, k)
	}
	return keys
}

// TestMeanings calls a script of each meaning with the keys a and b. The answers are those of Redis 7.0 if the
// keys are absent, have the value v, and have the value w.
func TestMeanings(t *testing.T) {
	tested := map[*Script]bool{}
	for _, c := range []struct{ sum, args, op, answers string }{
		{"862f31bf", "v 500", "take a=v 500ms", "+OK nil nil"},
		{"a08c9c69", "v 5", "take a=v 5s", "+OK nil nil"},
		{"3875d208", "v 1000500", "take a=v 500ms", "+OK nil nil"},
		{"3875d208", "v 1", "take a=v 1ms", "+OK nil nil"},
		{"96da70f7", "v 500", "take a,b=v 500ms", "2 0 0"},
		{"1b77b94a", "3 v 500", "take a,b=v 500ms", "2 0 0"},
		{"b6b55c43", "v 500", "take a=v 500ms if v", "1 1 0"},
		{"175897a4", "v 500", "take a=v 500ms if v", "1 1 nil"},
		{"9f614a78", "v 500", "take a=v 500ms if v", "1 1 -1"},
		{"dbecad63", "v 500", "take a=v 500ms if v", "+OK $OK nil"},
		{"ceb2b206", "v 500 yes", "take a=v 500ms if v", "+OK +OK nil"},
		{"ceb2b206", "v 500 no", "extend a 500ms if v", "nil +OK nil"},
		{"80a1b5f2", "vmeta 1 500", "take a=vmeta 500ms if v*", "+OK +OK nil"},
		{"80a1b5f2", "v 2 500", "take a=v 500ms if v", "+OK +OK nil"},
		{"eb0c00d9", "vmeta 1 500", "take a,b=vmeta 500ms if v* all", "+OK +OK nil"},

		{"d75bb8b5", "v 500", "extend a 500ms if v", "0 1 0"},
		{"d75bb8b5", "v 0", "free a if v", "0 1 0"},
		{"879e0f7b", "v 500", "extend a 500ms if v", "nil 1 nil"},
		{"852ba6ec", "v 1000500", "extend a 500ms if v", "0 1 0"},
		{"852ba6ec", "v -9223372036854775808", "free a if v", "0 1 0"},
		{"411b7c15", "v 500", "extend a 500ms if v with TTL", "0 1 0"},
		{"5a22d7e8", "v 500", "extend a,b 500ms if v all", "nil +OK nil"},
		{"6294299f", "k v 500", "extend k 500ms if v", "0 1 0"},
		{"d5f94f18", "v 5", "extend a 5s if v", "0 1 0"},
		{"d5f94f18", "v 0", "extend a if v", "0 1 0"},
		{"4a484ac0", "v 500", "add a 500ms if v with TTL", "0 1 0"},
		{"a4e87838", "v 500 0", "add a 500ms if v with TTL", "0 1 0"},
		{"a4e87838", "v 500 1", "extend a 500ms if v with TTL", "0 1 0"},
		{"a4e87838", "v 0 1", "free a if v with TTL", "0 1 0"},
		{"f335028e", "v 500 0", "add a 500ms if v with TTL", "0 1 0"},
		{"f335028e", "v 500 1", "extend a 500ms if v with TTL", "0 1 0"},
		{"f335028e", "v 0 1", "add a if v with TTL", "0 1 0"},
		{"86adac77", "v 500", "extend a 500ms if v", "0 1 0"},
		{"86adac77", "v 0", "add a if v", "0 1 0"},
		{"17a49af0", "v 500", "extend a 500ms if v", "0 1 0"},
		{"aed6f382", "v 500", "extend a,b 500ms if v all", "0 2 0"},
		{"820e9778", "3 v 500", "extend a,b 500ms if v all", "0 2 0"},

		{"6484da7d", "v", "read a if v", "-3 700 -3"},
		{"f5f7bd3a", "v", "read a if v", "0 700 0"},
		{"66e1084c", "v", "read a,b if v", "nil 700 nil"},
		{"78d2ca48", "", "read a of anyone revealing", "[nil,-2] [$v,700] [$w,700]"},
		{"99490815", "", "read a of anyone revealing", "nil [$v,700] [$w,700]"},

		{"647c65a4", "v ignored", "free a if v", "0 1 0"},
		{"e950836e", "v", "free a if v", "-1 1 0"},
		{"f0f9038a", "v", "free a if v", "nil 1 nil"},
		{"d0dada9c", "k v", "free k if v", "0 1 0"},
		{"e4612211", "v", "free a,b if v", "0 2 0"},
		{"df51f683", "3 v", "free a,b if v", "0 2 0"},
		{"9470c810", "v", "free a,b if v all", "nil +OK nil"},
	} {
		s, args := withPrefix(t, c.sum), strings.Fields(c.args)
		tested[s] = true
		op, err := s.Op([]string{"a", "b"}, args, now)
		if err != nil || !op.Valid() || describeOp(op) != c.op {
			t.Errorf("%s %s: op %q, valid %v, error %v; want %q", c.sum, c.args, describeOp(op), op.Valid(), err, c.op)
			continue
		}
		var answers []string
		for _, value := range []string{"", "v", "w"} {
			answers = append(answers, describeReply(s.Reply(outcome(op, value))))
		}
		if got := strings.Join(answers, " "); got != c.answers {
			t.Errorf("%s %s: answers %q, want %q", c.sum, c.args, got, c.answers)
		}
		if n, selects := s.Database(args); selects != strings.HasPrefix(c.args, "3 ") || selects && n != 3 {
			t.Errorf("%s %s: database %d, %v", c.sum, c.args, n, selects)
		}
	}
	for sum, s := range known.bySHA1 {
		if !tested[s] {
			t.Errorf("the meaning of %s has no case", sum)
		}
	}
}

func TestAnswersAboutUnequalKeys(t *testing.T) {
	own := func(remaining time.Duration) keyop.Key {
		return keyop.Key{Holder: keyop.HolderKey, Applied: true, Remaining: remaining}
	}
	native := keyop.Key{Holder: keyop.HolderOther, Value: "coordd:7:web", Remaining: time.Second}
	for _, c := range []struct {
		sum  string
		keys []keyop.Key
		want string
	}{
		{"e4612211", []keyop.Key{own(0), native, own(0)}, "2"},
		{"66e1084c", []keyop.Key{own(0), own(900 * ms), own(300 * ms)}, "300"},
		{"66e1084c", []keyop.Key{own(0)}, "0"},
		{"66e1084c", []keyop.Key{own(900 * ms), native}, "nil"},
		{"6484da7d", []keyop.Key{own(0)}, "-1"},
		{"78d2ca48", []keyop.Key{native}, "[$coordd:7:web,1000]"},
		{"e950836e", []keyop.Key{native}, "0"},
	} {
		if got := describeReply(withPrefix(t, c.sum).Reply(c.keys)); got != c.want {
			t.Errorf("%s of %+v: %s, want %s", c.sum, c.keys, got, c.want)
		}
	}
}

func TestKeysOfAnOp(t *testing.T) {
	for _, c := range []struct{ sum, keys, args, want string }{
		{"e4612211", "b a b", "v", "free a,b if v"},
		{"96da70f7", "b a b", "v 500", "take b,a,b=v 500ms"},
		{"9470c810", "a a", "v", "free a if v all"},
		{"5a22d7e8", "a a", "v 0", "free a if v all"},
		{"eb0c00d9", "a a", "vmeta 1 500", "take a=vmeta 500ms if v* all"},
	} {
		keys := strings.Fields(c.keys)
		op, err := withPrefix(t, c.sum).Op(keys, strings.Fields(c.args), now)
		if err != nil || describeOp(op) != c.want || strings.Join(keys, " ") != c.keys {
			t.Errorf("%s of %s: %q, %v, keys now %v; want %q", c.sum, c.keys, describeOp(op), err, keys, c.want)
		}
	}
}

func TestWrongArguments(t *testing.T) {
	for _, c := range []struct {
		sum, keys, args string
		want            error
	}{
		{"647c65a4", "", "v", errTooFew},
		{"647c65a4", "k", "", errTooFew},
		{"96da70f7", "", "v 500", errTooFew},
		{"96da70f7", strings.Repeat("k ", keyop.MaxKeys+1), "v 500", errTooMany},
		{"d75bb8b5", "k", "v 1.5", errNotInteger},
		{"d75bb8b5", "k", "v +5", errNotInteger},
		{"d75bb8b5", "k", "v 9223372036854775807", errTTL},
		{"852ba6ec", "k", "v 9223372036854775807", errTTL},
		{"862f31bf", "k", "v 0", errTTL},
		{"3875d208", "k", "v 0", errTTL},
		{"aed6f382", "k", "v -1", errTTL},
		{"a4e87838", "k", "v -1 0", errTTL},
		{"80a1b5f2", "k", "v 0 500", errPrefix},
		{"1b77b94a", "k", "", errTooFew},
		{"1b77b94a", "k", "x v 500", errNotInteger},
		{"1b77b94a", "k", "-1 v 500", errDatabase},
	} {
		if _, err := withPrefix(t, c.sum).Op(strings.Fields(c.keys), strings.Fields(c.args), now); !errors.Is(err, c.want) {
			t.Errorf("%s %s: %v, want %v", c.sum, c.args, err, c.want)
		}
	}
}

// A form with two meanings would make the answer depend on the order of the table.
func TestTableIsUnambiguous(t *testing.T) {
	isSHA1 := regexp.MustCompile(`^[0-9a-f]{40}$`).MatchString
	seen, meaningOf := map[string]bool{}, map[string]int{}
	for i, m := range table() {
		for _, text := range m.texts {
			if !isSHA1(text.sha1) || !isSHA1(text.form) || text.source == "" || seen[text.sha1] {
				t.Errorf("%v is incomplete or listed twice", text)
			}
			if other, ok := meaningOf[text.form]; ok && other != i {
				t.Errorf("the form of %v has two meanings", text)
			}
			seen[text.sha1], meaningOf[text.form] = true, i
		}
	}
}

func TestByText(t *testing.T) {
	const text = `
		local holder = redis.call('GET', KEYS[1]) -- false if nobody has the lock
		if holder==ARGV[1] then return redis.call('DEL', KEYS[1])
		elseif holder==false then return -1 else return 0 end`
	if s, sum, ok := ByText(text); !ok || s != withPrefix(t, "e950836e") || sum != hash(text) {
		t.Errorf("another layout of a known script: %v, %s, %v", s, sum, ok)
	}
	if _, ok := BySHA1(hash(text)); ok {
		t.Error("ByText has changed the table")
	}
	for _, change := range [][2]string{{"==ARGV", "~=ARGV"}, {"ARGV[1]", "ARGV[2]"}, {"-1", "1"}, {"'DEL'", "'PERSIST'"}, {"local ", ""}} {
		if _, _, ok := ByText(strings.Replace(text, change[0], change[1], 1)); ok {
			t.Errorf("the script is known with %q for %q", change[1], change[0])
		}
	}
	if s, sum, ok := ByText(""); ok || s != nil || sum != "da39a3ee5e6b4b0d3255bfef95601890afd80709" {
		t.Errorf("the empty text: %v, %s, %v", s, sum, ok)
	}
}

// FuzzOp checks that no arguments make a script panic, or give it an op with a wrong TTL or wrong fields.
func FuzzOp(f *testing.F) {
	f.Add("v 500 0")
	f.Add("0 v 9223372036854775807")
	f.Add("vmeta 1 500")
	f.Fuzz(func(t *testing.T, line string) {
		args := strings.Split(line[:min(len(line), keyop.MaxValue)], " ")
		for sum, s := range known.bySHA1 {
			op, err := s.Op([]string{"a"}, args, now)
			if op.Names = []string{"a"}; err == nil && !op.Valid() { // the port checks names
				t.Errorf("%s %q: %+v is not valid", sum, args, op)
			}
		}
	})
}

var file = flag.String("file", "", "the Lua script that TestDescribeFile describes")

// TestDescribeFile prints the row of the table for a new script. See the documentation of the package.
func TestDescribeFile(t *testing.T) {
	if *file == "" {
		t.Skip("it needs -file")
	}
	text, err := os.ReadFile(*file)
	if err != nil {
		t.Fatal(err)
	}
	form, ok := reduce(string(text))
	if !ok {
		t.Fatal("the text is too long, is not Lua, or uses a part of Lua that reduce refuses")
	}
	_, sum, isKnown := ByText(string(text))
	t.Logf("known already: %v\nform: %s\n{%q, %q, \"LIBRARY VERSIONS\"},", isKnown, form, sum, hash(form))
}
