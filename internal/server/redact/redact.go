package redact

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"strings"
)

// Hidden stands in place of a secret.
const Hidden = "(hidden)"

const (
	minSecret = 4       // shorter ones would match everywhere
	minName   = 3       // in free text
	maxNames  = 200_000 // in free text; it bounds the memory
)

var (
	// userinfo matches the user and the password in a URL.
	userinfo = regexp.MustCompile(`(://)[^/\s"'@]+@`)
	bearer   = regexp.MustCompile(`(?i)\b(bearer|basic) +[-A-Za-z0-9._~+/=]+`)
	jwt      = regexp.MustCompile(`eyJ[-\w]+\.[-\w]+\.[-\w]*`)
	quoted   = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
	label    = regexp.MustCompile(`\w+=` + quoted.String())
	word     = regexp.MustCompile(`[^\s"'(),;=\[\]{}]+`)
)

// A Redactor removes secrets and names. Only one goroutine may use it.
type Redactor struct {
	key       []byte
	keepNames bool
	secrets   []string
	names     map[string]struct{}
}

// New returns a Redactor. Those with the same key give a name the same hash. An empty key stands for a
// random one. If keepNames is true, names stay as they are.
func New(key []byte, keepNames bool) *Redactor {
	if len(key) == 0 {
		key = []byte(rand.Text())
	}
	return &Redactor{key: key, keepNames: keepNames, names: make(map[string]struct{})}
}

// AddSecrets gives the Redactor texts that it must remove wherever they stand.
func (r *Redactor) AddSecrets(secrets ...string) {
	for _, s := range secrets {
		if s = strings.TrimSpace(s); len(s) >= minSecret {
			r.secrets = append(r.secrets, s)
		}
	}
}

// AddNames gives the Redactor names that it must recognize in free text.
func (r *Redactor) AddNames(names ...string) {
	for _, name := range names {
		if len(name) >= minName && len(r.names) < maxNames && !r.keepNames {
			r.names[name] = struct{}{}
		}
	}
}

// Except makes the Redactor keep names in free text, such as those of nodes.
func (r *Redactor) Except(names ...string) {
	for _, name := range names {
		delete(r.names, name)
	}
}

// Name returns the hash of a name.
func (r *Redactor) Name(name string) string {
	if r.keepNames || name == "" {
		return r.Secrets(name)
	}
	mac := hmac.New(sha256.New, r.key)
	mac.Write([]byte(name))
	return "name-" + hex.EncodeToString(mac.Sum(nil)[:6])
}

// Secrets returns a text without the secrets that it may contain.
func (r *Redactor) Secrets(text string) string {
	for _, s := range r.secrets {
		text = strings.ReplaceAll(text, s, Hidden)
	}
	text = userinfo.ReplaceAllString(text, "${1}"+Hidden+"@")
	text = jwt.ReplaceAllString(text, Hidden)
	return bearer.ReplaceAllString(text, "$1 "+Hidden)
}

// Text returns free text without secrets, and without the names that it recognizes.
func (r *Redactor) Text(text string) string {
	text = r.Secrets(text)
	if r.keepNames {
		return text
	}
	text = quoted.ReplaceAllStringFunc(text, func(s string) string { return `"` + r.Name(s[1:len(s)-1]) + `"` })
	return word.ReplaceAllStringFunc(text, func(s string) string {
		bare := strings.TrimRight(s, ":.")
		if _, known := r.names[bare]; known {
			return r.Name(bare) + s[len(bare):]
		}
		return s
	})
}

// Metrics returns metrics in the text format of Prometheus without secrets, and without the names in their labels.
func (r *Redactor) Metrics(text string) string {
	if !r.keepNames {
		unescape := strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\n`, "\n")
		text = label.ReplaceAllStringFunc(text, func(s string) string {
			key, value, _ := strings.Cut(s[:len(s)-1], `="`)
			if key == "channel" || key == "client" && value != "cluster" {
				return key + `="` + r.Name(unescape.Replace(value)) + `"`
			}
			return s
		})
	}
	return r.Secrets(text)
}
