"""A live Plotly Dash page with the last ten minutes of some tags:
`python dash_page.py 'cryo/*/outlet_temperature'`.

Each refresh queries the history, so the server keeps no state, and the page continues when a node
fails. Anyone who can open the page sees the values. It listens at http://127.0.0.1:8050, or at
$HOST and $PORT.
"""

import sys
from html import escape

import plotly.graph_objects as go
from dash import Dash, Input, NoUpdate, Output, dcc, html, no_update

import labkeeper

tags = sys.argv[1:]
lab = labkeeper.connect(timeout=1)
app = Dash(title="Labkeeper", update_title="")
app.layout = html.Div(
    [
        html.P(id="error", style={"color": "red"}),
        dcc.Graph(id="trend"),
        dcc.Interval(id="tick", interval=2_000),
    ]
)


@app.callback(Output("trend", "figure"), Output("error", "children"), Input("tick", "n_intervals"))
def refresh(_: int | None) -> tuple[go.Figure | NoUpdate, str]:
    try:
        rows = lab.history(tags, "-10min", points=600).to_pandas()
    except labkeeper.LabError as error:
        return no_update, f"The plot is not live: {error}"
    # A constant `uirevision` keeps the user's zoom. Gaps and bad samples are NaN, which interrupts
    # the line.
    figure = go.Figure(layout={"uirevision": "always", "showlegend": True, "xaxis_title": "UTC"})
    for (tag, unit), curve in rows.groupby(["tag", "unit"], observed=True):
        name = escape(f"{tag} ({unit})" if unit else tag)
        figure.add_scatter(
            x=curve["time"], y=curve["value"].tolist(), name=name, mode="lines", line_shape="hv"
        )
    return figure, ""


app.run()
