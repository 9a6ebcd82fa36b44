package markdown

import (
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
)

func TestParse(t *testing.T) {
	page, err := Parse("page", strings.ReplaceAll(`# Title
## Install
~~~sh
# not a heading
~~~

~~~text
output
~~~
### Steps
1. Run this:
   ~~~sh
   one
     two
   ~~~
## Remove
~~~
three
~~~`, "~", "`"))
	testenv.Must(t, err)
	want := []Block{{"sh", "# not a heading\n", 4, false}, {"text", "output\n", 8, true}, {"sh", "one\n  two\n", 13, false}, {"", "three\n", 18, false}}
	if !slices.Equal(page.Blocks, want) || len(page.Sections) != 4 {
		t.Errorf("got %d sections and the blocks %+v, want 4 and %+v", len(page.Sections), page.Blocks, want)
	}
	install := page.Section(t, "Install")
	if !slices.Equal(install.Blocks, want[:3]) || install.Prose != "## Install\n\n### Steps\n1. Run this:\n" {
		t.Errorf("the section is %+v", install)
	}
	if got := install.First(t, "json", "text"); got != "output\n" {
		t.Errorf("First returned %q", got)
	}
}

func TestUnclosedFence(t *testing.T) {
	if _, err := Parse("page", "text\n```sh\nls\n"); err == nil || !strings.Contains(err.Error(), "page:3") {
		t.Errorf("got %v, want an error at page:3", err)
	}
}
