package explain

import (
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func TestWhySaysWhereNoSpeakerSeesAnswers(t *testing.T) {
	for forwarding, unseen := range map[v1alpha1.Forwarding]bool{
		v1alpha1.ForwardMasquerade: false, v1alpha1.ForwardTransparent: false,
		v1alpha1.ForwardDirect: true, v1alpha1.ForwardTunnel: true, v1alpha1.ForwardServiceProxy: true,
	} {
		ports := []Port{{Port: 80, Protocol: "TCP", Backends: v1alpha1.BackendPods, Forwarding: forwarding}}
		text := answerText(t, Answer{Unwatched: unwatchedPorts(ports)})
		if strings.Contains(text, "Monitoring: 80/TCP: speakers cannot monitor") != unseen {
			t.Errorf("%s: want the note: %v, in\n%s", forwarding, unseen, text)
		}
	}
}
