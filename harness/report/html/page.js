// Optional enhancements: the charts zoom together, one line marks the same time in
// all of them, the logs follow the zoom, event numbers open operations in place, and a
// button copies the command.
(() => {
  const plots = [...document.querySelectorAll('svg.plot')];
  const bar = document.getElementById('zoom');
  const log = document.getElementById('log');
  if (log) logs(log);
  document.querySelectorAll('a.event, a.vertex[href]').forEach(operation);
  if (plots.length && bar) zoom(plots, bar);
  document.querySelectorAll('code[data-copy]').forEach(copy);
  document.querySelectorAll('#filter').forEach(filter);

  // An event number toggles its operation, and a vertex of a cycle opens it.
  function operation(link) {
    const row = document.getElementById(link.getAttribute('href').slice(1));
    const number = row.previousElementSibling.querySelector('a.event');
    const show = (open) => {
      row.classList.toggle('open', open);
      row.classList.toggle('closed', !open);
      number.setAttribute('aria-expanded', open);
    };
    show(location.hash === `#${row.id}`);
    link.addEventListener('click', (event) => {
      event.preventDefault();
      const open = link !== number || !row.classList.contains('open');
      show(open);
      if (open) row.scrollIntoView({ block: 'nearest' });
    });
  }

  // Opens the logs at the first event, and shows only the lines within the zoom.
  function logs(box) {
    const rows = [...box.querySelectorAll('tr[data-at]')];
    const first = document.getElementById('log-first');
    const scrollTo = (row) => {
      box.scrollTop += row.getBoundingClientRect().top - box.getBoundingClientRect().top - 72;
    };
    const show = ({ from, to, label }) => {
      rows.forEach((row) => { row.hidden = !!label && (row.dataset.at < from || row.dataset.at > to); });
      const count = rows.filter((row) => !row.hidden && !row.id).length;
      document.getElementById('log-range').value =
        label && `Zoomed to ${label}: ${count} ${count === 1 ? 'line' : 'lines'}.`;
      if (first.hidden) box.scrollTop = 0; else scrollTo(first);
    };
    scrollTo(first);
    document.addEventListener('zoom', ({ detail }) => show(detail));
    document.querySelectorAll('a[href^="#log-"]').forEach((link) => link.addEventListener('click', (event) => {
      event.preventDefault();
      const row = document.getElementById(link.getAttribute('href').slice(1));
      if (row.hidden) document.dispatchEvent(new Event('unzoom'));
      scrollTo(row);
    }));
  }

  // Shows the cells of a suite whose id, system or result contains every word typed.
  function filter(box) {
    const rows = [...document.querySelectorAll('#cells tbody tr')];
    box.hidden = false;
    box.oninput = ({ target }) => {
      const words = target.value.toLowerCase().split(/\s+/);
      for (const row of rows) {
        const text = `${row.cells[0].textContent} ${row.cells[1].textContent}`.toLowerCase();
        row.style.display = words.every((word) => text.includes(word)) ? '' : 'none';
      }
      const shown = rows.filter((row) => !row.style.display).length;
      box.querySelector('output').value = `${shown} of ${rows.length} cells`;
    };
  }

  function zoom(plots, bar) {
    const [end, left, right] = ['end', 'left', 'right'].map((name) => +plots[0].dataset[name]);
    const width = right - left;
    const moment = bar.dataset.moment;
    let [from, to] = [0, end];

    // What has a place in time, and where it was drawn for the whole run.
    const places = { rect: ['x', 'width'], line: ['x1', 'x2'], text: ['x'], path: ['d'] };
    const drawn = plots.map((svg) => [...svg.children]
      .filter((one) => places[one.tagName] && !one.matches('.axis, .name'))
      .map((one) => [one, places[one.tagName].map((name) => one.getAttribute(name))]));
    const layers = plots.map((svg) => {
      const clip = add(add(svg, 'clipPath', { id: `plot${plots.indexOf(svg)}` }), 'rect',
        { x: left, width, y: 0, height: svg.viewBox.baseVal.height });
      return { clip: `url(#${clip.parentNode.id})`, labels: add(svg, 'g', {}) };
    });
    const cross = plots.map((svg) => add(svg, 'rect', {
      class: 'cross', x: 0, y: 0, width: 0, height: svg.viewBox.baseVal.height }));

    const x = (old) => left + (old - left - width * from / end) * end / (to - from);
    const inside = (at) => Math.min(Math.max(at, left), right);
    const time = (at) => from + (at - left) / width * (to - from);
    const place = (time) => left + (time - from) / (to - from) * width;
    const seconds = (ns) => (ns / 1e9).toFixed(Math.max(2, Math.ceil(2 - Math.log10((to - from) / 1e9))));

    function move([one, old], clip) {
      const [a, b] = old.map(Number);
      let visible = true;
      if (one.tagName === 'path') {
        const scale = end / (to - from);
        one.setAttribute('d', old[0].replace(/([MLHh])(-?[\d.]+)/g, (_, letter, at) =>
          letter + (letter === 'h' ? at * scale : x(+at)).toFixed(2)));
        one.setAttribute('clip-path', clip);
      } else if (one.tagName === 'text') {
        // The words of a violation stand beside its line.
        const gap = one.matches('.broken') ? (one.matches('.left') ? -4 : 4) : 0;
        const here = x(a - gap);
        visible = here >= left - 1 && here <= right + 1;
        one.setAttribute('x', here + gap);
      } else {
        const [begin, stop] = [x(a), x(one.tagName === 'rect' ? a + b : b)];
        visible = stop >= left && begin <= right;
        one.setAttribute(places[one.tagName][0], inside(begin));
        one.setAttribute(places[one.tagName][1],
          one.tagName === 'rect' ? Math.max(inside(stop) - inside(begin), 0.5) : inside(stop));
      }
      one.style.display = visible ? '' : 'none';
    }

    // Times below, and the names of stretches that have room for them now.
    function label(svg, layer) {
      layer.replaceChildren();
      const [line, below] = [svg.querySelector('.at'), svg.querySelector('.tick')];
      const rough = (to - from) / 8;
      const power = 10 ** Math.floor(Math.log10(rough));
      const step = [1, 2, 5, 10].map((factor) => factor * power).find((size) => size >= rough);
      for (let at = Math.ceil(from / step) * step; at <= to; at += step) {
        const x = place(at);
        add(layer, 'line', { class: 'grid', x1: x, x2: x,
          y1: line.getAttribute('y1'), y2: line.getAttribute('y2') });
        const digits = Math.max(0, -Math.floor(Math.log10(step / 1e9)));
        add(layer, 'text', { class: x > right - 14 ? 'tick last' : 'tick', x, y: below.getAttribute('y') })
          .textContent = `${(at / 1e9).toFixed(digits)} s`;
      }
      svg.querySelectorAll('rect.seg').forEach((one) => {
        const name = one.textContent.split(': ')[0];
        if (one.style.display || +one.getAttribute('width') < name.length * 6.1 + 8) return;
        add(layer, 'text', { class: one.getAttribute('class').replace('seg', 'on'),
          x: +one.getAttribute('x') + 4, y: +one.getAttribute('y') + 13 }).textContent = name;
      });
    }

    function show(begin, stop) {
      const span = Math.min(Math.max(stop - begin, end / 5000), end);
      from = Math.min(Math.max((begin + stop - span) / 2, 0), end - span);
      to = from + span;
      const whole = span === end;
      plots.forEach((svg, at) => {
        drawn[at].forEach((one) => move(one, layers[at].clip));
        const near = svg.querySelector('[data-near]')?.dataset.near.split(' ');
        svg.classList.toggle('close', !!near && from >= +near[0] && to <= +near[1]);
        svg.classList.toggle('zoomed', !whole);
        if (whole) layers[at].labels.replaceChildren(); else label(svg, layers[at].labels);
      });
      readout.textContent = whole ? '' : `${seconds(from)} to ${seconds(to)} s`;
      document.dispatchEvent(new CustomEvent('zoom', { detail: { from, to, label: readout.textContent } }));
    }
    document.addEventListener('unzoom', () => show(0, end));

    const by = (factor) => show((from + to - (to - from) * factor) / 2, (from + to + (to - from) * factor) / 2);
    const pan = (share) => show(from + (to - from) * share, to + (to - from) * share);
    const steps = [
      ['+', 'zoom in', () => by(0.5)],
      ['−', 'zoom out', () => by(2)],
      ['◀', 'earlier', () => pan(-0.25)],
      ['▶', 'later', () => pan(0.25)],
      ['whole run', 'show the whole run', () => show(0, end)],
    ];
    if (moment) steps.push(['the violation', 'zoom to the violation', () => {
      show(+moment - 1e9, +moment + 5e8);
      // On a narrow screen a picture is wider than what is seen of it.
      plots.forEach((svg) => {
        const here = place(+moment) / svg.viewBox.baseVal.width * svg.clientWidth;
        svg.parentElement.scrollLeft = here - svg.parentElement.clientWidth / 2;
      });
    }]);
    steps.forEach(([name, title, go]) => {
      const button = bar.appendChild(document.createElement('button'));
      Object.assign(button, { type: 'button', textContent: name, title });
      button.setAttribute('aria-label', title);
      button.addEventListener('click', go);
    });
    const readout = bar.appendChild(document.createElement('output'));
    const hint = bar.appendChild(document.createElement('small'));
    hint.textContent = 'or drag over a chart; keys + − ← → 0';
    const keys = { '+': 0, '=': 0, '-': 1, ArrowLeft: 2, ArrowRight: 3, 0: 4, Escape: 4 };

    plots.forEach((svg) => {
      let pressed = null;
      const at = (event) => {
        const box = svg.getBoundingClientRect();
        return (event.clientX - box.left) / box.width * svg.viewBox.baseVal.width;
      };
      const mark = (a, b) => cross.forEach((one) => {
        one.setAttribute('x', Math.min(a, b));
        one.setAttribute('width', Math.max(Math.abs(a - b), 1));
      });
      svg.tabIndex = 0;
      svg.addEventListener('keydown', (event) => {
        if (!(event.key in keys) || event.ctrlKey || event.metaKey || event.altKey) return;
        event.preventDefault();
        steps[keys[event.key]][2]();
      });
      svg.addEventListener('pointermove', (event) => {
        const here = at(event);
        if (pressed === null && (here < left || here > right)) return mark(-9, -9);
        mark(pressed ?? here, inside(here));
        readout.textContent = `${seconds(time(inside(here)))} s`;
      });
      svg.addEventListener('pointerleave', () => { if (pressed === null) mark(-9, -9); });
      svg.addEventListener('pointerdown', (event) => {
        if (event.pointerType !== 'mouse' || event.button) return;
        pressed = inside(at(event));
        svg.setPointerCapture(event.pointerId);
      });
      svg.addEventListener('pointerup', (event) => {
        if (pressed === null) return;
        const [a, b] = [pressed, inside(at(event))].sort((a, b) => a - b);
        pressed = null;
        mark(-9, -9);
        if (b - a > 4) show(time(a), time(b));
      });
      svg.addEventListener('dblclick', () => show(0, end));
    });
  }

  function add(parent, name, attributes) {
    const one = document.createElementNS('http://www.w3.org/2000/svg', name);
    Object.entries(attributes).forEach(([key, value]) => one.setAttribute(key, value));
    return parent.appendChild(one);
  }

  // Selecting needs no permission, and what is selected can be copied by hand.
  function copy(code) {
    const button = document.createElement('button');
    button.type = 'button';
    button.textContent = 'copy';
    button.addEventListener('click', () => {
      getSelection().selectAllChildren(code);
      button.textContent = document.execCommand('copy') ? 'copied' : 'selected: press Ctrl+C';
    });
    code.after(button);
  }
})();
