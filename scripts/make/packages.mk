##@ Packages and pictures

package: ui docs ## build the .deb, tarball and container image into target/package; TARGET=x86-64 or TARGET=aarch64 selects the processor
	@$(STEP) "release build" scripts/package/build.sh
	@$(STEP) "build the packages" scripts/package/all.sh target/manual target/package

NATIVE_PACKAGE = target/package/*_$$(dpkg --print-architecture)
package-test: ## test the packages: the .deb, its systemd units and the playbook on a clean Debian 12, the image with deploy/compose, the tarball and the alert rules (needs root)
	@$(STEP) "system packages" scripts/setup-server.sh ip iproute2 lintian lintian debootstrap debootstrap systemd-nspawn systemd-container umoci umoci promtool prometheus ansible-playbook ansible-core ssh openssh-client
	@$(STEP) "lintian" lintian --allow-root --fail-on error,warning target/package/*.deb
	@$(STEP) ".deb" tests/deploy/deb.sh $(NATIVE_PACKAGE).deb
	@$(STEP) "image" unshare --net --pid --fork --mount-proc /usr/bin/python3 tests/deploy/image.py $(NATIVE_PACKAGE).oci.tar
	@$(STEP) "image, site with authentication" unshare --net --pid --fork --mount-proc /usr/bin/python3 tests/deploy/image_site.py $(NATIVE_PACKAGE).oci.tar
	@mkdir -p target/unpacked && tar -C target/unpacked --strip-components=1 -xf $(NATIVE_PACKAGE).tar.gz
	@$(STEP) "tarball" tests/deploy/demo.sh target/unpacked/bin
	@$(STEP) "manual in the tarball" tests/deploy/manual.sh target/unpacked/share/doc/labkeeper/html
	@$(STEP) "alerts" promtool test rules tests/deploy/alerts_test.yml
	@$(STEP) "previous release" scripts/build-released.sh 0.5.0
	@$(STEP) "Ansible" tests/deploy/playbook.sh $(NATIVE_PACKAGE).deb target/released/labkeeper-0.5.0

target-test: ui ## run the packaged programs for x86-64 and aarch64 on glibc 2.28, alone and in one site (needs micromamba)
	@$(STEP) "release build, x86-64" env TARGET=x86-64 scripts/package/build.sh
	@$(STEP) "release build, aarch64" env TARGET=aarch64 scripts/package/build.sh
	@$(STEP) "targets" tests/deploy/targets.sh $(TEST) --test system -- --ignored targets:: --test-threads 1

package-again: ## check that the packages are reproducible from another folder, and that `cargo install --git` works (needs root)
	@$(STEP) "reproducible build" tests/deploy/twice.sh
	@$(STEP) "install from source" tests/deploy/from-source.sh

wheel-tools:
	@scripts/check-tools.sh wheel

wheel: wheel-tools ui docs ## build the Python package and the wheel with the program into python/dist; takes TARGET like `make package`
	@$(STEP) "release build" scripts/package/build.sh
	@rm -f python/dist/labkeeper*.whl
	@$(STEP) "wheel of the program" scripts/package/wheel.sh target/manual python/dist
	@$(STEP) "wheel" python3 -m pip wheel --no-deps --wheel-dir python/dist ./python

wheel-test: wheel python-package ## install both wheels in an empty virtual environment, and get a value from the demo
	@$(STEP) "wheels" env LABKEEPER_WHEELS=python/dist $(IN_PYTHON) -m pytest -s tests/test_node_wheel.py

ui-shots: ui ## take screenshots of every page at 360, 800 and 1280 px, light and dark, into target/ui-shots
	@$(STEP) "browser" tests/browser/setup.sh
	@$(STEP) "screenshots" npm --prefix tests/browser run shots

pictures: ui python-package docs-tools ## retake the pictures and the animation of the README and the manual from the demo, into docs/images
	@$(STEP) "build the node" cargo build
	@$(STEP) "browser" tests/browser/setup.sh
	@$(STEP) "pictures" env LABKEEPER_PYTHON="$(CURDIR)/python/.venv/bin/python" node tests/browser/pictures.mjs target/debug/labkeeper

.PHONY: package package-test target-test package-again wheel wheel-test ui-shots pictures
.PHONY: wheel-tools
