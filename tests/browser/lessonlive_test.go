package browser

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/teaching/lessons"
	"github.com/dialkv/dialkv/internal/teaching/lessons/lessonstest"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/tests/internal/browsertest"
)

// serveLesson serves a file as kvctl demo --lesson does. It returns the URL of the lesson, and a channel
// with the clusters that are started for it.
func serveLesson(t *testing.T, file []byte, classroom *webui.Classroom) (string, <-chan *localcluster.Memory) {
	t.Helper()
	clusters := make(chan *localcluster.Memory, 10)
	player := lessons.New(lessons.Config{
		Own: []lessons.File{{Name: "mine.yaml", Data: file}}, Classroom: classroom, Away: 2 * time.Minute,
		Cluster: func(ctx context.Context, needs *lab.Needs) (lessons.Cluster, error) {
			c, err := localcluster.NewMemory(ctx, needs.Memory())
			clusters <- c
			return c, err
		},
	})
	server := httptest.NewServer(webui.New(webui.Config{Lessons: player}).Handler())
	t.Cleanup(server.Close) // after the player, which ends the event streams
	lessonstest.Run(t, player)
	return server.URL + "/lesson/own/", clusters
}

// held returns the value of notes/plan on each node, as a client reads it.
func held(t *testing.T, c *localcluster.Memory) string {
	t.Helper()
	var values []string
	for _, node := range c.Nodes() {
		at, err := c.Client(t.Context(), node)
		must(t, err)
		item, err := at.Keyspace("notes").Get(t.Context(), "plan", client.At(store.Eventual), client.WithTimeout(time.Minute))
		must(t, err)
		must(t, at.Close())
		values = append(values, fmt.Sprintf("%s=%s", node, item.Values[0]))
	}
	return strings.Join(values, ",")
}

func TestPictureShowsTheValuesOfTheReplicas(t *testing.T) {
	linktest.Long(t)
	url, clusters := serveLesson(t, []byte(lessonstest.StaleRead), nil)
	p := openLesson(t, browsertest.Start(t), url)
	p.waitScene(1, "done")
	cluster := <-clusters
	check := func(want string) {
		t.Helper()
		drawn := p.eval(`[...document.querySelectorAll('#picture [data-key="notes/plan"][data-value]')].map((e) => e.closest("[data-node]").dataset.node + "=" + e.dataset.value).sort()`)
		if read := held(t, cluster); drawn != read || read != want {
			t.Errorf("the picture shows %s, and the replicas hold %s; want %s", drawn, read, want)
		}
	}
	check("n1=new,n2=new,n3=old")
	p.eval(`location.hash = "#3"`)
	p.waitScene(3, "done")
	check("n1=new,n2=new,n3=new")
}

func TestLiveLesson(t *testing.T) {
	linktest.Long(t)
	url, clusters := serveLesson(t, []byte(lessonstest.StaleRead), nil)
	browser := browsertest.Start(t)
	p := openLesson(t, browser, url)
	p.playStaleRead()

	page := lessonstest.Download(t, p.eval(`document.querySelector("#save-page:not([hidden])").href`))
	if !strings.Contains(page, "n3 has caught up.") || strings.Contains(page, `"given":`) {
		t.Error("the saved page lacks the last answer, or has the choices of the user")
	}
	console := openLesson(t, browser, p.eval(`document.querySelector("#console").href`))
	console.waitText("#keyspace", "notes")
	console.CheckSilent()
	p.CheckSilent()

	p.click("#again")
	p.waitScene(1, "done")
	if len(clusters) != 2 {
		t.Errorf("%d clusters were started", len(clusters))
	}
	linked := openLesson(t, browser, url+"#4")
	linked.waitScene(4, "asking")
	linked.waitText("#ask", "And now?")
}

// Two students vote twice. The teacher sees only their number until the votes are shown.
func TestClassroomVotesTwice(t *testing.T) {
	linktest.Long(t)
	students := httptest.NewUnstartedServer(nil)
	classroom, err := webui.NewClassroom("http://" + students.Listener.Addr().String())
	must(t, err)
	students.Config.Handler = classroom.Handler()
	students.Start()
	t.Cleanup(students.Close)
	url, _ := serveLesson(t, []byte(lessonstest.StaleRead), classroom)
	browser := browsertest.Start(t)
	teacher, phones := openLesson(t, browser, url+"#2"), []lessonTab{openLesson(t, browser, students.URL+"/"), openLesson(t, browser, students.URL+"/")}
	teacher.waitText("#small-qr", students.URL)
	vote := func(prompt string, choices ...int) {
		for i, p := range phones {
			p.waitText("#state", prompt)
			p.click(fmt.Sprintf("#choices button:nth-child(%d)", choices[i]))
		}
		teacher.waitText("#voters", "2 votes")
		if teacher.count("#tally tr") > 0 {
			t.Errorf("the tally is not hidden: %s", teacher.text("#tally"))
		}
	}
	const tally = `String([...document.querySelectorAll("#tally tbody tr")].map((r) => [...r.querySelectorAll("td")].map((c) => c.innerText).join(" then ")))`
	vote("Choose an answer.", 1, 1)
	teacher.lookAt("classroom-vote", 1280, "light")
	teacher.click("#show-votes")
	teacher.waitFor(tally + ` === "2,0"`)
	teacher.click("#vote-again")
	vote("second vote", 1, 2)
	teacher.click("#show-votes")
	teacher.waitFor(tally + ` === "2 then 1,0 then 1"`)
	teacher.key(kb.PageDown)
	teacher.waitScene(2, "done")
	teacher.waitText("#tally .good", "Ben reads the old plan")
	teacher.look("classroom-answer")
	phones[0].waitText("#state", "Wrong. Ben reads the old plan.")
	phones[1].waitText("#state", "Right. Ben reads the old plan.")
	phones[0].Resize(390, 700)
	phones[0].lookAt("classroom-phone", 390, "light")
	if csv := lessonstest.Download(t, teacher.eval(`document.querySelector("#save-votes").href`)); !strings.Contains(csv, "A stale read,What does Ben read at n3?,2,Ben reads the old plan,1,yes\n") {
		t.Errorf("the saved votes are\n%s", csv)
	}
	for _, p := range append(phones, teacher) {
		p.CheckSilent()
	}
}
