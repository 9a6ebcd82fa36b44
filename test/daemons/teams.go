package daemons

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// A Principal is an entry of a credentials file.
type Principal struct {
	Token     string
	TokenFile string
}

// WriteTeams writes a credentials file to dir. The principals "a" and "b" have all permissions on the prefixes
// a/ and b/ respectively, and "root" has all permissions on everything. clusterQuota is the JSON value of the
// cluster_quota field.
func WriteTeams(dir, clusterQuota string) (file string, principals map[string]Principal, err error) {
	principals = map[string]Principal{}
	var entries []string
	for name, prefix := range map[string]string{"a": "a/", "b": "b/", "root": ""} {
		p := Principal{rand.Text(), filepath.Join(dir, name+".token")}
		if err := os.WriteFile(p.TokenFile, []byte(p.Token), 0o600); err != nil {
			return "", nil, err
		}
		principals[name] = p
		entries = append(entries, fmt.Sprintf(`{"name":%q,"tokens":[{"sha256":"%x"}],"rules":[{"kind":"*","name":"%s*","verbs":["admin"]}]}`,
			name, sha256.Sum256([]byte(p.Token)), prefix))
	}
	file = filepath.Join(dir, "credentials.json")
	return file, principals, os.WriteFile(file, fmt.Appendf(nil, `{"cluster_quota":%s,"principals":[%s]}`, clusterQuota, strings.Join(entries, ",")), 0o600)
}
