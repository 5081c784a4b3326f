// Package scripts plays the files in testdata. Each is a test in which the real controller, speakers,
// election, signs of life, announcers and health checks run in one process. The kernels, the LAN, the
// router and the API server are simulated, and the clock is virtual (testing/synctest). So a minute takes
// a moment, and a busy machine changes no result. No socket is opened. README.md lists the commands.
package scripts
