// time-limit: 900 s

import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { testWithPart } from '../../support/skip.ts';
import { DRIVER_MISMATCH, missingServer, type Person, Server } from './server.ts';

const INSTALL = 'nbos install --python /opt/lab/bin/python';

testWithPart(test, missingServer, "a class gets the machine's accounts as they are", () =>
  Server.use({ gpus: 1 }, async (server) => {
    await server.run(`
      echo 'Defaults secure_path = /sbin:/bin:/usr/sbin:/usr/bin' >/etc/sudoers
      printf 'HF_HOME=/srv/models\\nexport COURSE="ml 101"\\n' >/etc/environment
      mkdir -p /srv/people /etc/skel/course; echo 'week 1' >/etc/skel/course/plan.txt
      useradd -m -d /srv/people/dan dan; echo 'chapter 1' >/srv/people/dan/thesis.txt
      useradd -M eve; useradd -M -d /srv/people/fay fay
      printf 'login,name\\r\\nDan,"D, an"\\r\\n\\r\\neve\\r\\nfay\\r\\n0201234\\r\\n' >class.csv
      ${INSTALL} --data /srv/nbos; test ! -e /var/lib/nbos; PATH=/usr/sbin nbos --version`);
    assert.match((await server.try('nbos install --data /srv/other')).output, 'Move them first');
    const bad = await server.try(`printf 'dan\\nno name\\n' >bad; nbos users add --from bad`);
    assert.match(bad.output, 'bad, line 2: "no name" is not a valid');

    const people = await server.addPeople('--from class.csv --days 1');
    const [dan, eve, fay, student] = people as [Person, Person, Person, Person];
    assert.match(await server.ask(dan, 'GET /api/contents/dan/thesis.txt'), 'chapter 1');
    for (const each of [eve, fay, student])
      assert.match(
        await server.ask(each, `GET /api/contents/${each.name}/course/plan.txt`),
        'week',
      );
    assert.is(await server.run('stat -c %U /srv/people/fay/course/plan.txt'), 'fay\n');
    const who = '!echo $(id -un) $(pwd -P) $HF_HOME $COURSE; mktemp -p /home/shared';
    assert.match(
      await server.cell(dan, who),
      /dan \/srv\/people\/dan \/srv\/models ml 101\s+\/home/,
    );
    assert.match(await server.cell(student, who), '0201234 /home/0201234');
    assert.match(
      await server.run('nbos login; nbos run --gpus 0 -- printenv COURSE', 'dan'),
      'ml 101',
    );

    const again = await server.try('nbos users add dan $(id -u dan)');
    assert.match(again.output, /keep their links: dan.*has no Unix account/s);
    assert.is(again.status, 1);
    await server.run('nbos users renew --from class.csv --json >renewed.json');
    const [{ until }] = JSON.parse(await server.run('cat renewed.json'));
    assert.ok(Date.parse(until) > Date.now() + 180 * 86_400_000);
    assert.match(await server.ask(eve, 'GET /api/contents/eve'), 'course');
    await server.run('nbos users remove eve; ! nbos users renew eve');
    assert.match(await server.ask(eve, 'GET /api/contents/eve'), 'Forbidden');

    await server.run("sed -i '/^0201234:/d' /etc/passwd /etc/shadow");
    await server.until(
      `curl -sk '${student.link.replace('/?', '/api/kernels?')}' | grep 'no Unix'`,
    );

    await server.run('rm /home/fay /etc/needrestart/conf.d/nbos.conf; install -d -o fay /home/fay');
    const { output } = await server.try('nbos doctor');
    assert.match(output, /needrestart restarts the service.*fay works in \/home\/fay, and not/s);
    await server.run('nbos uninstall');
    assert.is(await server.run('find /etc/systemd /usr/sbin -name "nbos*"'), '');
  }),
);

testWithPart(test, missingServer, 'with a broken driver, only the cells that need a GPU wait', () =>
  Server.use({ gpus: 1 }, async (server) => {
    await server.run(`${INSTALL} --url https://gpu`);
    const [ann] = (await server.addPeople('ann')) as [Person];
    await server.cell(ann, 'x = 41');
    await server.run(`touch ${DRIVER_MISMATCH}; systemctl restart nbos`);
    await server.until('nbos hosts | grep "version mismatch"');
    assert.match(await server.cell(ann, 'x + 1'), /^42$/m);
    assert.match(await server.cell(ann, '6 * 7', 'new'), /^42$/m);
    const waiting = server.cell(ann, '# nbos: gpus=1\nimport torch; torch.ones(1).cuda().cpu()');
    await server.until('grep "needs a reboot" ann.a');
    await server.run(`rm ${DRIVER_MISMATCH}`);
    assert.match(await waiting, 'tensor([1.])');
    assert.is(await server.run('systemctl show --value -p NRestarts nbos'), '0\n');
  }),
);

test.run();
