package testenv

import (
	"os"
	"strings"
)

// TagsFlag returns a -tags flag for the go command that adds tags to those in GOFLAGS. A plain flag would replace
// them, and Go would compile most packages again.
func TagsFlag(tags string) string {
	flag := "-tags=" + tags
	for field := range strings.FieldsSeq(os.Getenv("GOFLAGS")) {
		if strings.HasPrefix(field, "-tags=") {
			flag = strings.TrimSuffix(field+","+tags, ",")
		}
	}
	return flag
}
