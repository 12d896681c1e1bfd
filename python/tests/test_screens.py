"""Tests screens as text against real nodes: the Python calls, `labkeeper screen`, the HTTP routes
of the web UI, and `site plan`.
"""

import base64
import json
import shutil
import subprocess

import pytest
from harness import PROGRAM, http, until

import labkeeper

WATER = "cryo/chiller-1/outlet_temperature"
VALUE = f'[[cards]]\ntype = "value"\ntag = "{WATER}"\n'
DRAWING = '[[cards]]\ntype = "drawing"\nimage = "stand.svg"\n'


def svg(text):
    return f'<svg xmlns="http://www.w3.org/2000/svg"><text>{text}</text></svg>'.encode()


def titled(title, cards=VALUE):
    return f'title = "{title}"\n\n{cards}'


def files(directory):
    return {
        str(path.relative_to(directory)): path.read_bytes()
        for path in directory.rglob("*")
        if path.is_file()
    }


@pytest.fixture(autouse=True)
def _without_screens(lab):
    for name in lab.screens():
        lab.delete_screen(name)


@pytest.fixture
def cli(site):
    def run(*arguments, status=0):
        command = [
            PROGRAM,
            "--endpoint",
            site.endpoints,
            "--as",
            "bob",
            "--timeout",
            "60s",
            *map(str, arguments),
        ]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    return run


@pytest.fixture
def api(site):
    def request(path, body=None, status=200):
        port = site.nodes["lab-a"].http_port
        response, text = http(
            port, "POST" if body else "GET", f"/api/v1/{path}", body and json.dumps(body)
        )
        assert (response.status, response.getheader("content-type")) == (
            status,
            "application/json",
        ), text
        return json.loads(text)

    return request


def test_save_is_canonical_idempotent_and_refused_over_a_newer_revision(lab, cli):
    saved = lab.save_screen(
        "water",
        f"cards = [{{ tag = '{WATER}', width = 1, type = 'value' }}] # comment",
        key="first",
    )
    assert (saved.revision, saved.warnings, lab.screen("water").text) == (1, (), VALUE)
    assert (
        lab.save_screen("water", titled("Two"), expected_revision=1, reason="a title").revision == 2
    )
    assert lab.save_screen("water", VALUE, key="first").revision == 1
    with pytest.raises(
        labkeeper.Rejected, match="changed by ann: it has revision 2, and you edited revision 1"
    ) as refusal:
        lab.save_screen("water", titled("Three"), expected_revision=1)
    assert (refusal.value.code, lab.screen("water").text) == ("LAB3090", titled("Two"))
    assert "saved: revision 2" in cli("audit", "ls")


def test_deleted_screen_is_brought_back_with_its_image(lab, cli):
    lab.save_screen("stand", DRAWING, images={"stand.svg": svg("one").decode()})
    cli("screen", "rm", "stand")
    assert lab.screens() == {}
    with pytest.raises(LookupError, match="revision 2 deleted"):
        lab.screen("stand")
    assert [
        (row["revision"], row["deleted"])
        for row in json.loads(cli("screen", "history", "stand", "--json"))
    ] == [(2, True), (1, False)]
    cli("screen", "revert", "stand", 1)
    assert lab.screen("stand") == labkeeper.Screen("stand", 3, DRAWING, {"stand.svg": svg("one")})
    assert [(row.revision, row.author) for row in lab.screen_revisions("stand")] == [
        (3, "bob"),
        (2, "bob"),
        (1, "ann"),
    ]


@pytest.mark.parametrize(
    ("name", "text", "images", "message"),
    [
        ("../up", VALUE, {}, "not a valid screen name"),
        ("bad", VALUE + "width = 9\n", {}, "bad.toml:4: cards.0.width"),
        ("bad", DRAWING, {}, "image stand.svg is missing"),
        ("bad", DRAWING, {"stand.svg": b"<html><script></script></html>"}, "is not a PNG"),
        ("bad", DRAWING, {"stand.svg": svg("x" * 512 * 1024)}, "the limit is 524288"),
        ("bad", VALUE * 1_000, {}, "the limit is 65536"),
    ],
    ids=["name", "key", "no image", "image type", "image size", "text size"],
)
def test_invalid_screen_is_refused_with_its_cause(lab, name, text, images, message):
    with pytest.raises(labkeeper.Rejected, match=message):
        lab.save_screen(name, text, images=images)
    assert lab.screens() == {}


def test_pull_push_pull_changes_no_byte(lab, cli, tmp_path):
    lab.save_screen("first", DRAWING, images={"stand.svg": svg("one")})
    lab.save_screen("second", titled('Kühlung \\"2\\"', DRAWING), images={"stand.svg": svg("two")})
    cli("screen", "pull", tmp_path)
    pulled, revisions = files(tmp_path), lab.screens()
    assert (pulled["first.toml"], pulled["stand.svg"], pulled["second/stand.svg"]) == (
        DRAWING.encode(),
        svg("one"),
        svg("two"),
    )
    for command in (["check"], ["push"], ["pull"], ["pull", "--force"]):
        cli("screen", *command, tmp_path)
        assert (files(tmp_path), lab.screens()) == (pulled, revisions)
    assert cli("screen", "diff", tmp_path) == "no differences\n"


def test_push_from_a_clone_refuses_to_overwrite_a_change_in_the_site(lab, cli, tmp_path):
    lab.save_screen("shared", titled("Pulled"))
    cli("screen", "pull", tmp_path / "first")
    clone = shutil.copytree(tmp_path / "first", tmp_path / "clone")
    (clone / "shared.toml").write_text(titled("Edited in git"))
    cli("screen", "push", clone)
    revision = lab.save_screen(
        "shared", titled("Edited in the site"), expected_revision=None
    ).revision
    (clone / "shared.toml").write_text(titled("Edited again"))
    (clone / "added.toml").write_text(VALUE)
    before = files(clone)
    refusal = cli("screen", "push", clone, status=1)
    assert f"shared (revision {revision} by ann)" in refusal
    assert "screen diff" in refusal
    assert "--force" in refusal
    assert "nothing was pulled" in cli("screen", "pull", clone, status=1)
    assert (files(clone), list(lab.screens()), lab.screen("shared").revision) == (
        before,
        ["shared"],
        revision,
    )
    assert '-title = "Edited in the site"\n+title = "Edited again"' in cli("screen", "diff", clone)
    cli("screen", "push", clone, "--force")
    assert (lab.screen("shared").text, lab.screen("added").text) == (titled("Edited again"), VALUE)


def test_check_needs_a_file_and_push_warns_of_unknown_presets_and_links(cli, tmp_path):
    assert "has no screen files" in cli("screen", "check", tmp_path, status=2)
    links = ", ".join(
        f'{{ symbol = "link", screen = "{name}", label = "Go", at = [9, 9] }}'
        for name in ("later", "typo")
    )
    (tmp_path / "first.toml").write_text(
        f'cards = [{{ type = "preset", preset = "nigth" }}, {{ type = "drawing", items = [{links}] '
        "}]"
    )
    (tmp_path / "later.toml").write_text(VALUE)
    warnings = [row["warnings"] for row in json.loads(cli("screen", "push", tmp_path, "--json"))]
    assert warnings == [["preset nigth does not exist", "screen typo does not exist"], []]


def test_pull_keeps_local_changes_and_follows_deletions(lab, cli, tmp_path):
    lab.save_screen("edited", VALUE)
    lab.save_screen("gone", DRAWING, images={"stand.svg": svg("one")})
    cli("screen", "pull", tmp_path)
    (tmp_path / "edited.toml").write_text("half typed")
    lab.delete_screen("gone")
    assert "edited.toml:1" in cli("screen", "push", tmp_path, status=2)
    results = {
        row["name"]: row["result"] for row in json.loads(cli("screen", "pull", tmp_path, "--json"))
    }
    assert results == {"edited": "kept", "gone": "removed"}
    assert (sorted(files(tmp_path)), (tmp_path / "edited.toml").read_text()) == (
        ["edited.toml", "screens.lock"],
        "half typed",
    )


def test_web_routes_move_the_start_page_and_deliver_images_only_as_json(lab, api):
    lab.save_screen("former", f"start = true\n\n{VALUE}")
    image = base64.b64encode(svg("one")).decode()
    screen = {
        "title": "New",
        "start": True,
        "cards": [{"type": "drawing", "image": "My Stand.svg", "imageData": image}],
    }
    saved = api("screens/save", {"name": "typed", "screen": screen, "actor": "cy"})
    assert (lab.screen("former").text, list(lab.screen("typed").images)) == (
        VALUE,
        ["my-stand.svg"],
    )
    listed = api(f"screens?min_version={saved['version']}")
    assert [(row["name"], row.get("start", False)) for row in listed["screens"]] == [
        ("former", False),
        ("typed", True),
    ]
    assert api(f"screens?unless_version={listed['version']}") == {
        "version": listed["version"],
        "unchanged": True,
    }
    assert api("screens/get?name=typed")["screen"] == saved["screen"]
    assert api(f"images?hash={saved['screen']['cards'][0]['imageHash']}") == {
        "mediaType": "image/svg+xml",
        "data": image,
    }
    assert (
        "cy saved revision 1"
        in api("screens/save", {"name": "typed", "screen": {}}, status=409)["message"]
    )


def test_site_plan_names_only_the_screens_that_it_breaks(lab, cli, tmp_path):
    lab.save_screen("intact", '[[cards]]\ntype = "table"\ntags = ["furnace/rack/*"]\n')
    cards = (
        '[[cards]]\ntype = "table"\n'
        'tags = ["furnace/rack/count", "*/rack/cou*", "furnace/rack/typo"]\n'
    )
    assert lab.save_screen("broken", cards).warnings == ("furnace/rack/typo does not exist",)
    (tmp_path / "site.toml").write_text(
        cli("site", "show").replace("rack.tags.count]", "rack.tags.total]")
    )
    plan = cli("site", "plan", tmp_path / "site.toml")
    assert (
        "breaks screen broken: */rack/cou* matches no tag, furnace/rack/count does not exist;"
        in plan
    )
    assert "intact" not in plan
    (tmp_path / "site.toml").write_text(
        cli("site", "show").replace(
            "rack.tags.count]", 'rack.tags.total]\nwas = ["furnace/rack/count"]'
        )
    )
    assert "breaks screen" not in cli("site", "plan", tmp_path / "site.toml")


def test_node_that_is_behind_never_returns_an_older_screen_as_current(three):
    leader = three.leader()
    behind = next(node for node in three.nodes.values() if node is not leader)

    def request(node, path, body=None):
        return json.loads(
            http(
                node.http_port,
                "POST" if body else "GET",
                f"/api/v1/{path}",
                body and json.dumps(body),
            )[1]
        )

    three.lab.save_screen("stand", titled("Old"))
    until(lambda: request(behind, "screens").get("screens"), "the node has the first revision")
    three.network.cut_off = behind
    saved = request(
        leader, "screens/save", {"name": "stand", "screen": {"title": "New"}, "expectedRevision": 1}
    )
    newest = f"screens/get?name=stand&min_version={saved['version']}"
    assert request(behind, "screens/get?name=stand")["screen"]["title"] == "Old"
    assert request(behind, newest)["code"] == "LAB4001"
    leader.kill()
    three.network.cut_off = None
    assert until(lambda: request(behind, newest).get("screen"), "the node has caught up") == {
        "title": "New"
    }
