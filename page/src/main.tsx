/** The entry point. */
import { render } from "preact";
import "uplot/dist/uPlot.min.css";
import "./styles/main.css";
import "./styles/topology.css";
import "./styles/log.css";
import "./styles/mqtt.css";
import "./styles/links.css";
import "./styles/live.css";
import "./styles/streams.css";
import "./styles/tracing.css";
import "./styles/node.css";
import { resumeLogin } from "./api/logins";
import { App } from "./app";
import { t } from "./i18n";

// The provider of single sign-on may keep the login waiting.
render(<main class="login"><p role="status">{t.value.loading}</p></main>, document.body);
// Not a top-level await: the chunk of single sign-on may import this one.
void resumeLogin().then(() => render(<App />, document.body));
