"""Opens a URL in Qt 5's Chromium 87, and keeps printing the value of a JavaScript expression."""

import sys

from PyQt5 import QtCore, QtWebEngineWidgets, QtWidgets

url, expression = sys.argv[1:]
app = QtWidgets.QApplication(["tv"])
view = QtWebEngineWidgets.QWebEngineView()
# Chromium 87 logs nothing if it cannot load a page.
view.loadFinished.connect(lambda is_loaded: print(f"LOADED={is_loaded}", flush=True))
view.load(QtCore.QUrl(url))
view.show()


def report() -> None:
    view.page().runJavaScript(expression, lambda value: print(f"STATE={value}", flush=True))


timer = QtCore.QTimer(timeout=report)
timer.start(500)
app.exec()
