package connectivity

import "github.com/fairlead/fairlead/pkg/model/reason"

// openPortPath returns the path to a port that has no frontend, on a VIP with open ports. Programs on the holder answer
// such a port themselves, so only this machine's connections show whether it works.
func openPortPath(facts *Facts, way *Target) Path {
	j := newJudge(facts, way, nil)
	if way.Calls != nil {
		j.call = way.Calls[0]
	}
	path := j.path()
	path.Port = way.Frontends[0].Port
	path.Protocol = string(way.Frontends[0].Protocol)
	path.hadClient = j.call.Outcome != NotTried
	path.allAnswered = j.call.Outcome == Answered
	path.needsSecondRound = path.needsSecondRound || j.fails(j.call)
	s := j.newStep(stepCaller, OK, "from %s: %s", j.call.From, j.call)
	switch {
	case j.call.Outcome == NotTried:
		s = j.newStep(stepCaller, Untried, "%s", j.call.Detail)
	case j.passes(j.call):
	case anyBroken(path.Steps):
		s.State = Failed
	case !j.callerFails():
		s.State = Untried
	case j.call.Outcome == Refused:
		s.State = Broken
		s = s.because(reason.OpenPortRefuses.For(path.Port))
	default:
		s.State = Broken
		s = s.because(reason.OpenPortFails.For(path.Port))
	}
	path.unknown = path.unknown || s.State == Untried
	path.Steps = append([]Step{s}, path.Steps...)
	j.frontend = way.Frontends[0]
	path.depth = j.probeDepth()
	return path
}
